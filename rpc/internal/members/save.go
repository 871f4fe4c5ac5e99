package members

import (
	"log/slog"
	"reflect"
	"time"
)

// In a deployment, each node would sync its members file twice for each replaced member. So the file of a large cluster
// may lag behind, and states by how many voters. A node that restarts with it must reach that much more than half. If
// two lists differ by at most lag+1 voters, more than (size+lag)/2 of the one and a majority of the other overlap. So a
// crash during the delay does not give both sides of a partition a majority.

const (
	// saveRetry is the time after an error until the members file is written again.
	saveRetry = 30 * time.Second
	// exactAfter is the time without a change after which the file is exact again.
	exactAfter = saveRetry / 3
	// lagShare is the part of the voters by which the file may lag, as a divisor. If it is too small, a cluster that
	// crashes in a deployment needs nearly all its nodes for a majority.
	lagShare = 10
)

// membersFile is the state of the file on the disk.
type membersFile struct {
	path    string
	written *savedVoters
	retryAt time.Time // zero: the last write succeeded

	latest    *savedVoters // at the last call of due
	changedAt time.Time    // when its content last changed
	changes   int          // by which it differs from written
}

// due returns what to write now, or nil.
func (f *membersFile) due(now time.Time, saved *savedVoters, isLeaving bool) *savedVoters {
	if !reflect.DeepEqual(saved, f.latest) {
		f.changedAt = now
		f.changes = countChanges(f.written.Voters, saved.Voters)
	}
	f.latest = saved // the next comparisons are of pointers
	if reflect.DeepEqual(saved, f.written) {
		f.written = saved
		return nil
	}
	lag := len(saved.Voters) / lagShare
	onlyVotersDiffer := saved.Left == f.written.Left && !saved.Forced && !f.written.Forced
	switch {
	case now.Before(f.retryAt):
		return nil
	case isLeaving, lag < 2, !onlyVotersDiffer, now.Sub(f.changedAt) >= exactAfter: // a lag of one would save nothing
		return saved
	case f.changes <= f.written.Lag+1:
		return nil
	}
	lagging := *saved
	lagging.Lag = lag
	return &lagging
}

// wrote is called when the result of due is on the disk.
func (f *membersFile) wrote(content *savedVoters) {
	f.written = content
	f.changes = 0
	f.retryAt = time.Time{}
}

// countChanges returns the number of voters that only one of two lists has.
func countChanges(old, next []voter) int {
	all := make(map[string]bool, len(next))
	for _, list := range [][]voter{old, next} {
		for _, v := range list {
			all[v.ID] = true
		}
	}
	return 2*len(all) - len(old) - len(next)
}

// save writes the members file if that is due.
func (s *Service) save(f *membersFile, isLeaving bool, log *slog.Logger) {
	content := f.due(time.Now(), s.standingNow().saved, isLeaving)
	if content == nil {
		return
	}
	err := writeVoters(f.path, content)
	if err != nil && f.path != "" && f.retryAt.IsZero() {
		log.Warn("cannot save the members; after a restart, only discovery shows the size of the cluster",
			"path", f.path, "why", err)
	}
	if err == nil {
		f.wrote(content)
	} else {
		f.retryAt = time.Now().Add(saveRetry)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.standing.saveErr = err
	if err == nil {
		s.standing.readErr = nil
	}
}
