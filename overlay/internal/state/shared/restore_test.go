package shared

import (
	"math"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const oneDay = 24 * time.Hour

// A tally is two nodes with one counter, which exchange it after each step.
type tally struct {
	t      *testing.T
	now    time.Time
	stores [2]*Store
	starts byte
}

func newTally(t *testing.T) *tally {
	t.Helper()
	y := &tally{t: t, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	y.stopFor(0)
	return y
}

// stopFor replaces the nodes by empty ones.
func (y *tally) stopFor(d time.Duration) {
	y.now = y.now.Add(d)
	for i := range y.stores {
		y.starts++
		y.stores[i] = New(Default(), peer.ID{y.starts})
	}
}

func (y *tally) runFor(d time.Duration) {
	for end := y.now.Add(d); y.now.Before(end); {
		y.now = y.now.Add(time.Hour)
		y.exchange()
	}
}

func (y *tally) exchange() {
	for i, s := range y.stores {
		s.Wake(y.now)
		if e, ok := s.Copy(counter); ok {
			y.stores[1-i].Merge(y.now, &e)
		}
	}
}

func (y *tally) write(node int, w protocol.WriteShared, want string) {
	y.t.Helper()
	y.now, w.Key = y.now.Add(time.Second), counter
	if got := y.stores[node].Write(y.now, &w); got != want {
		y.t.Fatalf("got the refusal %q, want %q", got, want)
	}
	y.exchange()
}

func (y *tally) add(node int, n int64) { y.write(node, addition(n), "") }
func (y *tally) remove()               { y.write(0, protocol.WriteShared{Op: protocol.SharedRemove}, "") }
func (y *tally) save() []count         { return y.stores[0].get(counter).Counts }

// restore also checks that a second restore, on the other node, changes nothing.
func (y *tally) restore(saved []count, want string, wantSum int64) {
	y.t.Helper()
	w := protocol.WriteShared{Op: protocol.SharedRestore, Counts: saved}
	y.write(0, w, want)
	if want == "" {
		want = protocol.RefusedRestored
	}
	y.write(1, w, want)
	y.wantSum(wantSum)
}

func (y *tally) wantSum(want int64) {
	y.t.Helper()
	for _, s := range y.stores {
		if got, _ := protocol.SumOf(s.shown(s.get(counter)).Counts); got != want {
			y.t.Fatalf("the sum is %d, want %d", got, want)
		}
	}
}

func TestSavedCountsAreMergedOnceAtAnyAge(t *testing.T) {
	for _, ran := range []time.Duration{0, 2 * oneDay, 6 * oneDay} {
		for _, stopped := range []time.Duration{time.Hour, 4 * oneDay, 30 * oneDay} {
			y := newTally(t)
			y.add(0, 900)
			y.runFor(ran)
			y.add(1, 100)
			saved := y.save()
			y.stopFor(stopped)
			y.add(1, 1)

			y.restore(saved, "", 1001)
			y.runFor(2 * oneDay)
			y.restore(saved, protocol.RefusedRestored, 1001)
			y.runFor(5 * oneDay)
			y.restore(saved, RefusedOverlap, 1001)
		}
	}
}

func TestABackupOfARunningCounterChangesNothing(t *testing.T) {
	y := newTally(t)
	var backups [][]count
	for day := range int64(8) {
		y.add(0, 1)
		backups = append(backups, y.save())
		y.add(0, 1)
		y.runFor(oneDay)
		y.restore(backups[day], protocol.RefusedRestored, 2*day+2)
	}
	y.restore(backups[0], RefusedOverlap, 16)
}

func TestARestoreUndoesADeletionOnce(t *testing.T) {
	y := newTally(t)
	y.add(0, 900)
	y.add(1, 100)
	saved := y.save()
	y.remove()

	y.restore(saved, "", 1000)
	y.add(1, 1)
	y.runFor(80 * time.Hour) // the deletion is forgotten
	y.restore(saved, protocol.RefusedRestored, 1001)
	y.restore(saved[:1], RefusedReset, 1001)
	y.runFor(2 * oneDay)
	y.restore(saved, RefusedOverlap, 1001)
}

func TestACounterThatWasResetIsRefused(t *testing.T) {
	y := newTally(t)
	y.add(0, 1000)
	saved := y.save()
	y.remove()
	y.add(0, 1)

	y.restore(saved, RefusedReset, 1)
}

func TestARestoreReplacesAnExpiredCounter(t *testing.T) {
	y := newTally(t)
	y.add(0, 1000)
	saved := y.save()
	y.stopFor(4 * oneDay)
	y.write(0, protocol.WriteShared{Op: protocol.SharedAdd, Add: 1, Keep: time.Minute}, "")
	y.runFor(time.Hour)

	y.restore(saved, "", 1000)
}

func TestTheFileOfANodeThatStoppedLaterIsNotCountedTwice(t *testing.T) {
	y := newTally(t)
	y.add(0, 990)
	earlier := y.save()
	y.add(0, 10)
	later := y.save()
	y.stopFor(30 * oneDay)
	y.add(1, 1)

	y.restore(earlier, "", 991)
	y.restore(later, RefusedOverlap, 991)
}

func TestACombinedCountOfAFileReplacesNoOlderAdditions(t *testing.T) {
	y := newTally(t)
	y.add(0, 7)
	foreign := []count{{Started: stampOf(y.now) + 5, Changed: stampOf(y.now) + 5, Sum: 1000}}

	y.restore(foreign, RefusedOverlap, 7)
}

func TestInvalidSavedCountsAreRefused(t *testing.T) {
	y := newTally(t)
	y.add(0, 1)
	now, writer := stampOf(y.now), peer.ID{9}
	valid := count{Writer: writer, Started: now, Changed: now, Sum: math.MaxInt64}
	for _, saved := range [][]count{
		nil, {{Writer: writer}}, {valid, valid},
		{{Writer: writer, Started: now, Changed: stampAfter(now, oneDay)}},
		{{Writer: writer, Started: now, Changed: now, Expires: math.MaxUint64}},
	} {
		y.restore(saved, RefusedSaved, 1)
	}
	y.restore([]count{valid}, RefusedSum, 1)
}
