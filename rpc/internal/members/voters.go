package members

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/atomicfile"
	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/internal/base/userfile"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	votersVersion = 1
	// votersBytesMax is enough for 100,000 members.
	votersBytesMax = 16 << 20
)

var errNoPlace = errors.New("it has no directory")

// savedVoters is the content of the members file, from which the next process learns how large the cluster was. A value is
// replaced, but never changed.
type savedVoters struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"`
	Self    string `json:"self"`    // the name of the node that saved it
	Changed uint64 `json:"changed"` // when the names of the voters last changed, in Unix milliseconds
	// Left is set if the node left the cluster while it had a majority.
	Left bool `json:"left,omitempty"`
	// Forced is set from `starling forget --force` until the node reaches most seeds again, see Listing.
	Forced bool    `json:"forced,omitempty"`
	Voters []voter `json:"voters"`
	// Lag is the number of later changes of the voters, beyond the first, that the file may lack; see save.go.
	Lag int `json:"lag,omitempty"`

	former string // the name in the file, if this process has another one
}

// recalls returns the Entry.Recalls of a node that has these voters and is not established.
func (v savedVoters) recalls() uint64 { return max(v.Changed, noVoters) }

// with returns the content for other voters.
func (v savedVoters) with(now time.Time, voters []voter) *savedVoters {
	if !slices.Equal(namesOf(v.Voters), namesOf(voters)) {
		v.Changed = max(uint64(now.UnixMilli()), v.Changed+1) // the clock can have been set back
	}
	v.Voters = voters
	v.Lag = 0
	return &v
}

// readVoters returns the saved voters of a cluster. There are none without a file, or after an error.
func readVoters(path, cluster string, self *protocol.Entry) (*savedVoters, error) {
	none := &savedVoters{Version: votersVersion, Cluster: cluster, Self: self.Name}
	data, err := userfile.Read(path, votersBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	saved := &savedVoters{}
	if err == nil {
		err = json.Unmarshal(data, saved)
	}
	switch {
	case err != nil:
		return none, err
	case saved.Version != votersVersion:
		return none, fmt.Errorf("unsupported version %d", saved.Version)
	case saved.Cluster != cluster:
		return none, nil
	}
	// A container can get another name and address with each start.
	names := namesOf(saved.Voters)
	for i, v := range saved.Voters {
		if v.Name == saved.Self && !slices.Contains(names, self.Name) {
			saved.Voters[i].Name, saved.former = self.Name, v.Name
		}
	}
	saved.Self = self.Name
	return saved, nil
}

func writeVoters(path string, saved *savedVoters) error {
	if path == "" {
		return errNoPlace
	}
	defer disk.Watch(path)()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(path, func(w io.Writer) error { return json.NewEncoder(w).Encode(saved) })
}

// SavedAddrs returns the addresses in the members file: those of this node, and those of each other member.
func (s *Service) SavedAddrs() (own []string, others [][]string) {
	saved := s.standingNow().saved
	for _, v := range saved.Voters {
		if v.Name == saved.Self {
			own = v.Addrs
		} else if len(v.Addrs) > 0 {
			others = append(others, v.Addrs)
		}
	}
	return own, others
}

// SavedOthers returns the IDs of the other members in the members file. Call it before Establish.
func (s *Service) SavedOthers() (ids []peer.ID) {
	saved := s.standingNow().saved
	for _, v := range saved.Voters {
		if id, err := peer.Parse(v.ID); err == nil && v.Name != saved.Self {
			ids = append(ids, id)
		}
	}
	return ids
}

// SavedStart returns when the process started that has saved the members file, or zero. Call it before Establish.
func (s *Service) SavedStart() time.Time {
	saved := s.standingNow().saved
	for _, v := range saved.Voters {
		if v.Name == saved.Self {
			return time.UnixMilli(int64(v.Started))
		}
	}
	return time.Time{}
}
