package directory

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Limits of numbers that other nodes choose. They do not depend on the records that are
// known already, so the order in which records arrive makes no difference. The owner of an
// entry can always reply to a valid number with a higher one.
const (
	startedMax = 1 << 48 // milliseconds since 1970: the year 10889
	returnsMax = 1 << 20 // how often one process can return after it was declared down
	// endedMax is the same for tombstones. It is lower, because every member can invent a tombstone, and the process must be
	// able to return after it. Other incarnations are signed by the process itself.
	endedMax   = returnsMax / 2
	versionMax = 1 << 32
	counterMax = 1 << 48
)

// record is what this node knows about one member, or about itself. Call Directory.changed
// after each change of one of the first four fields.
type record struct {
	entry    *protocol.Entry // never changed, only replaced
	down     uint64          // declared down up to this incarnation; 0: never
	opinions []opinion       // sorted by author; all about the incarnation and version of entry
	removed  bool            // no longer in the directory

	downProof protocol.Proof // of the member that was the first to declare it down, as far as this node knows

	bucket uint8  // for anti-entropy
	hash   uint64 // included in the digest; 0: not included
	bytes  int    // included in the size of the member list

	status protocol.Status
	since  time.Time // when the status began
	why    string    // the reason of the status, for people
	heard  time.Time // when this node last received a message directly from the member

	began      time.Time     // when the process started; zero: no node has stated its age
	earlier    time.Duration // for how long the member had been down or left when this node first heard of it
	readmitted time.Time     // when this node learned that the member has returned after a tombstone; zero: never

	returned   time.Time // when this node learned about the present incarnation, if it is not the first one; see settle.go
	introduced time.Time // when a peer introduced it; zero: it certainly exists, see newcomer.go
	wasCalled  bool      // it was a target of calls before its status changed
	believed   bool      // it was doubtful until Believe
	waits      bool      // does not count as a member yet; is in newcomers.waiting

	refusedIn uint64 // the incarnation in which its address refused the last connection; 0: it did not

	// see reach.go
	misses    uint8 // connections in a row that failed while the member was alive
	replies   uint8 // accusations in a row to which the member replied
	repliedAt time.Time

	// reports to applications, see roster.go
	reported       *protocol.Entry // the entry that applications know as up; nil: none
	reportedStatus protocol.Status // alive or suspect
	wasDownIn      uint64          // the last incarnation that had the status down on this node; 0: none
	unreported     bool            // is in Directory.unreported
}

// opinion is an opinion and the time at which this node first received it.
type opinion struct {
	protocol.Opinion
	received time.Time
}

func (r *record) id() peer.ID { return r.entry.ID }

// isLiving reports whether the member is alive or suspect.
func (r *record) isLiving() bool {
	return r.status == protocol.StatusAlive || r.status == protocol.StatusSuspect
}

// export returns the data that nodes exchange.
func (r *record) export() protocol.Record {
	return protocol.Record{Entry: r.entry, Down: r.down, DownProof: r.downProof, Opinions: r.exportOpinions()}
}

// statusAge returns for how long the member has had its status, also before this node knew it.
func (r *record) statusAge(now time.Time) time.Duration { return now.Sub(r.since) + r.earlier }

// exportAt is like export, and adds the age of the member and for how long it has been down or left.
func (r *record) exportAt(now time.Time) protocol.Record {
	rec := r.export()
	if !r.began.IsZero() {
		rec.Age = max(1, now.Sub(r.began))
	}
	if !r.isLiving() {
		rec.EndedFor = max(1, r.statusAge(now))
	}
	return rec
}

func (r *record) exportOpinions() (list []protocol.Opinion) {
	for i := range r.opinions {
		list = append(list, r.opinions[i].Opinion)
	}
	return list
}

// equals reports whether export would return this record.
func (r *record) equals(rec *protocol.Record) bool {
	return r.entry.Equal(rec.Entry) && r.down == rec.Down &&
		slices.EqualFunc(r.opinions, rec.Opinions, func(have opinion, o protocol.Opinion) bool { return have.Opinion == o })
}

// computeHash returns the record's part of the digest.
func (r *record) computeHash() uint64 {
	sum := hashEntry(r.entry) + hashDown(r.id(), r.down)
	for i := range r.opinions {
		sum += hashOpinion(&r.opinions[i].Opinion)
	}
	return sum
}

// merge merges a received record, and reports whether this changed anything. It is
// commutative, associative and idempotent.
func (r *record) merge(now time.Time, rec *protocol.Record) bool {
	changed := false
	if r.entry == nil || replaces(rec.Entry, r.entry) {
		r.entry, changed = rec.Entry, true
	}
	if rec.Down > r.down {
		r.down, r.downProof, changed = rec.Down, rec.DownProof, true
	}
	for i := range rec.Opinions {
		if r.applies(&rec.Opinions[i]) && r.putOpinion(now, rec.Opinions[i]) {
			changed = true
		}
	}
	if changed {
		r.opinions = slices.DeleteFunc(r.opinions, func(o opinion) bool { return !r.applies(&o.Opinion) })
		r.limitOpinions()
	}
	return changed
}

// replaces reports whether entry a replaces b. An entry with Left is final. The hash decides
// only between different entries with the same version, which a correct node never sends.
func replaces(a, b *protocol.Entry) bool {
	switch {
	case a.Left != b.Left:
		return a.Left
	case a.Incarnation != b.Incarnation || a.Version != b.Version:
		return a.Newer(b)
	}
	return !a.Equal(b) && hashEntry(a) > hashEntry(b)
}

// applies reports whether an opinion is about the current entry, and the member is neither
// down nor has left.
func (r *record) applies(o *protocol.Opinion) bool {
	return o.Incarnation == r.entry.Incarnation && o.Version == r.entry.Version && r.down < r.entry.Incarnation && !r.entry.Left
}

// putOpinion stores an opinion if it is newer than the one of the same author, and reports
// whether it did.
func (r *record) putOpinion(now time.Time, o protocol.Opinion) bool {
	i, found := slices.BinarySearchFunc(r.opinions, o.Author, func(have opinion, id peer.ID) int { return have.Author.Compare(id) })
	if !found {
		r.opinions = slices.Insert(r.opinions, i, opinion{o, now})
		return true
	}
	have := &r.opinions[i].Opinion
	if o.Counter < have.Counter || *have == o {
		return false
	}
	// Only a faulty node sends two opinions with one counter. All nodes must keep the same one.
	if o.Counter == have.Counter && hashOpinion(&o) < hashOpinion(have) {
		return false
	}
	r.opinions[i] = opinion{o, now}
	return true
}

// limitOpinions keeps the most important opinions: denials, and then the accusations of the
// members with the lowest ranks. Correct nodes send far fewer opinions.
func (r *record) limitOpinions() {
	if len(r.opinions) <= protocol.MaxOpinions {
		return
	}
	rank := func(o *opinion) uint64 {
		if !o.Accuse {
			return 0
		}
		return hashRank(o.Accused, o.Incarnation, o.Author)
	}
	slices.SortStableFunc(r.opinions, func(a, b opinion) int { return cmp.Compare(rank(&a), rank(&b)) })
	r.opinions = slices.Clip(r.opinions[:protocol.MaxOpinions])
	slices.SortFunc(r.opinions, func(a, b opinion) int { return a.Author.Compare(b.Author) })
}

// isAccused reports whether any member accuses this one.
func (r *record) isAccused() bool {
	return slices.ContainsFunc(r.opinions, func(o opinion) bool { return o.Accuse })
}

// invalid returns the reason why a correct node cannot have sent the record, or an empty string.
func invalid(rec *protocol.Record) string {
	e := rec.Entry
	switch {
	case e.ID.IsZero():
		return "record_without_node_id"
	case !validIncarnation(e.Started, e.Incarnation):
		return "record_invalid_incarnation"
	case e.Version > versionMax:
		return "record_invalid_version"
	case rec.Down > e.Incarnation:
		return "record_invalid_down_state"
	case len(rec.Opinions) > protocol.MaxOpinions:
		return "record_too_many_reports"
	}
	for i := range rec.Opinions {
		switch o := &rec.Opinions[i]; {
		case o.Accused != e.ID || o.Author == e.ID || o.Author.IsZero():
			return "report_about_wrong_node"
		case o.Counter > counterMax:
			return "report_invalid_counter"
		case o.Incarnation > e.Incarnation || (o.Incarnation == e.Incarnation && o.Version > e.Version):
			return "report_newer_than_record"
		}
	}
	return ""
}

func validIncarnation(started, incarnation uint64) bool {
	return started > 0 && started <= startedMax && incarnation >= started && incarnation-started <= returnsMax
}

// memory returns the approximate memory that a record needs, in bytes.
func (r *record) memory() int {
	if r.removed {
		return 0
	}
	return memoryOf(r.entry, len(r.opinions))
}

// memoryOf counts an entry twice, because a signed entry is kept as it was encoded, too.
func memoryOf(e *protocol.Entry, opinions int) int {
	return 256 + 2*sizeOf(&protocol.Record{Entry: e}) + 256*opinions
}

// sizeOf returns an upper estimate of the encoded size of a record in bytes.
func sizeOf(rec *protocol.Record) int {
	n := 80 + len(rec.DownProof) + (80+protocol.ProofLen)*len(rec.Opinions)
	if rec.Tombstone != nil {
		n += 48 + len(rec.Tombstone.Name) + protocol.ProofLen
	}
	e := rec.Entry
	switch {
	case e == nil:
		return n
	case e.Signed != "":
		return n + 8 + len(e.Signed)
	}
	n += 136 + len(e.Name) + len(e.Zone) + len(e.Addresses)
	for _, list := range [][]string{e.Addrs, e.Handlers, e.Groups} {
		for _, s := range list {
			n += 4 + len(s)
		}
	}
	for _, t := range e.Tags {
		n += 8 + len(t.Key) + len(t.Value)
	}
	return n
}
