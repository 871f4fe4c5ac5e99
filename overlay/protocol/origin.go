package protocol

import "time"

// Origin has the two dates from which a node knows whether its cluster accepts an old file, in milliseconds since 1970.
// Package state explains it. The zero value is that of a cluster that has always run.
type Origin struct {
	Began  uint64 // when the first node started without a recent file
	Newest uint64 // the date of the newest old file that any node had at its start
}

// Join returns what two nodes know together.
func (o Origin) Join(other Origin) Origin {
	if o.Began == 0 || other.Began == 0 {
		return Origin{}
	}
	return Origin{Began: min(o.Began, other.Began), Newest: max(o.Newest, other.Newest)}
}

// Milliseconds returns a time in the form of Origin.
func Milliseconds(t time.Time) uint64 { return uint64(max(0, t.UnixMilli())) }

// Resume gives a node what it has found in its files. It must precede all other inputs. Without it, the node counts as
// one that has always run. If there are old files, the core replies with Resumed once it has decided about them.
type Resume struct {
	Origin Origin
	Old    []OldFile
}

// An OldFile has shared entries that were saved before the time for which nodes remember deletions.
type OldFile struct {
	Saved   time.Time
	Entries []SharedEntry
}

// Resumed reports for each file of Resume whether its entries were merged.
type Resumed struct{ IsMerged []bool }

func (Resume) input()   {}
func (Resumed) output() {}
