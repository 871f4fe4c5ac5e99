package shared

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

var someDay = time.Unix(1_000_000_000, 0)

func process(i int) *Store { return New(Default(), peer.ID{byte(i * 37), byte(i >> 8), byte(i), 1}) }

func mustWrite(t *testing.T, s *Store, now time.Time, w protocol.WriteShared) {
	t.Helper()
	if refused := s.Write(now, &w); refused != "" {
		t.Fatal(refused)
	}
}

// copyAll merges all entries of one store into another one, whose clock shows now.
func copyAll(t *testing.T, now time.Time, to, from *Store) {
	t.Helper()
	for _, e := range from.All() {
		if _, why := to.Merge(now, e); why != "" {
			t.Fatalf("%s was ignored: %s", e.Key, why)
		}
	}
}

// exchange lets two stores pull from each other, and requires that they are equal then.
func exchange(t *testing.T, now time.Time, a, b *Store) {
	t.Helper()
	a.Wake(now)
	b.Wake(now)
	copyAll(t, now, a, b)
	copyAll(t, now, b, a)
	if a.Digest() != b.Digest() {
		t.Fatal("R6: the copies differ")
	}
}

// shows returns the values or the sum of a key.
func shows(s *Store, key string) string {
	e := s.get(key)
	if e == nil {
		return ""
	}
	if e = s.shown(e); len(e.Counts) > 0 {
		sum, _ := protocol.SumOf(e.Counts)
		return fmt.Sprint(sum)
	}
	if hasValue(e) {
		return e.Versions[0].Value
	}
	return ""
}

func TestACounterDoesNotGrowWhenProcessesAreReplaced(t *testing.T) {
	now, stays := someDay, process(0)
	for i := 1; i <= 300; i++ {
		pod := process(i)
		copyAll(t, now, pod, stays)
		if lane, ok := stays.GrantLane(pod.self, counter); ok {
			pod.AcceptLane(lane)
		}
		mustWrite(t, pod, now, addition(1))
		if i%3 == 1 {
			mustWrite(t, pod, now, protocol.WriteShared{Key: "rare", Op: protocol.SharedAdd, Add: 1})
		}
		now = now.Add(time.Hour)
		lanes, _ := pod.ReleaseLanes(now, stays.self)
		copyAll(t, now, stays, pod)
		for _, lane := range slices.Concat(lanes, lanes) { // the message arrives twice
			stays.AcceptLane(lane)
		}
		if n := len(stays.get(counter).Counts) + len(stays.get("rare").Counts); n != 2 || len(stays.lanes.spare) != 1 {
			t.Fatalf("R14: after %d processes, two counters have %d counts, and %d lanes are spare", i, n, len(stays.lanes.spare))
		}
	}
	if got := shows(stays, counter) + " " + shows(stays, "rare"); got != "300 100" {
		t.Errorf("R8: the sums are %s", got)
	}
}

// The lane reaches the successor before the last addition of its predecessor does.
func TestOnlyASealedCountIsContinued(t *testing.T) {
	first, second, third := process(1), process(2), process(3)
	mustWrite(t, first, someDay, addition(1))
	lanes, _ := first.ReleaseLanes(someDay, second.self)
	second.AcceptLane(lanes[0])
	copyAll(t, someDay, second, first)
	copyAll(t, someDay, third, first)
	mustWrite(t, second, someDay, addition(2))
	lanes, _ = second.ReleaseLanes(someDay, third.self)
	third.AcceptLane(lanes[0])
	later := someDay.Add(time.Second)
	mustWrite(t, third, later, addition(4))
	exchange(t, later, second, third)
	if got := shows(third, counter); got != "7" {
		t.Errorf("R8: the sum is %s", got)
	}
}

func TestADeletedValueDoesNotReturnAfterManyWriters(t *testing.T) {
	element := protocol.WriteShared{Key: siblings, Op: protocol.SharedMerge, Value: "bob"}
	for name, writers := range map[string]int{"one after the other": 600, "at the same time": 20} {
		t.Run(name, func(t *testing.T) {
			now, stays, stopped := someDay, process(0), process(1)
			mustWrite(t, stopped, now, element)
			copyAll(t, now, stays, stopped)
			for i := range writers {
				now = now.Add(time.Second)
				pod := process(2 + i)
				if writers > protocol.MaxSharedReplaced {
					copyAll(t, now, pod, stays)
				}
				mustWrite(t, pod, now, element)
				copyAll(t, now, stays, pod)
			}
			mustWrite(t, stays, now, protocol.WriteShared{Key: siblings, Op: protocol.SharedRemove})
			old := stopped.get(siblings).Versions[0]
			exchange(t, now, stays, stopped)
			if shows(stays, siblings) != "" {
				t.Fatal("R7: the value has returned")
			}
			if !isReplaced(stays.get(siblings).Replaced, &old) {
				t.Error("a node that knows no floor would keep the value")
			}
		})
	}
}

// fill writes new keys until one is refused, or far more than a small Store can have.
func fill(s *Store, now time.Time, bucket string, w protocol.WriteShared, pause time.Duration) (end time.Time, keys int, refused string) {
	for ; keys < 10_000; keys++ {
		w.Key = fmt.Sprint(bucket, "/", keys)
		if refused = s.Write(now, &w); refused != "" {
			return now, keys, refused
		}
		now = now.Add(pause)
	}
	return now, keys, ""
}

func small() *Store {
	return New(Config{RememberFor: Default().RememberFor, Bytes: 200_000}, peer.ID{1})
}

// Expired counters are dropped, so they block nothing.
func TestExpiredKeysBlockOnlyTheirBucket(t *testing.T) {
	for _, op := range []protocol.SharedOp{protocol.SharedPut, protocol.SharedMerge} {
		s, shortLived := small(), protocol.WriteShared{Op: op, Add: 1, Keep: time.Second}
		_, capacity, _ := fill(small(), someDay, "flags", protocol.WriteShared{Value: "on"}, 0)
		now, keys, refused := fill(s, someDay, "rate", shortLived, time.Minute)
		if d := s.Deleted(); refused != RefusedDeleted || len(d) != 1 || d[0] != (protocol.SharedDeleted{Bucket: "rate", Keys: keys, Bytes: s.Bytes(), Full: true}) {
			t.Fatalf("%d: %q after %d keys with %d bytes; reported: %+v", op, refused, keys, s.Bytes(), d)
		}
		mustWrite(t, s, now, protocol.WriteShared{Key: "rate/0", Op: op, Add: 1, Keep: time.Second}) // the error recommends to reuse keys
		for day := range 20 {
			now, _, _ = fill(s, now, fmt.Sprint("rate-", day), shortLived, time.Minute)
		}
		if _, n, _ := fill(s, now, "flags", protocol.WriteShared{Value: "on"}, 0); n < capacity/4 {
			t.Errorf("R15: %d: only %d of %d settings fit", op, n, capacity)
		}
		s.Wake(now.Add(6 * 24 * time.Hour))
		if d := s.Deleted(); len(d) == 0 || slices.ContainsFunc(d, func(d protocol.SharedDeleted) bool { return d.Keys > 0 || d.Full }) {
			t.Errorf("%d: days later: %+v", op, d)
		}
	}
}

func TestADeletionMakesRoom(t *testing.T) {
	for op, deletion := range map[protocol.SharedOp]protocol.SharedOp{
		protocol.SharedPut: protocol.SharedDelete, protocol.SharedMerge: protocol.SharedRemove, protocol.SharedAdd: protocol.SharedRemove,
	} {
		s, w := small(), protocol.WriteShared{Op: op, Value: "text/plain; charset=utf-8\x00", Add: 1}
		_, keys, refused := fill(s, someDay, "many", w, 0)
		if refused != RefusedFull {
			t.Fatal(refused)
		}
		for i := range keys {
			mustWrite(t, s, someDay, protocol.WriteShared{Key: fmt.Sprint("many/", i), Op: deletion})
			if w.Key = fmt.Sprint("many/n", i); i == 1 || i == keys-1 {
				if refused := s.Write(someDay, &w); refused != "" {
					t.Fatalf("R15: %d: after %d deletions: %s", op, i+1, refused)
				}
			}
		}
	}
}

func TestCopiesAreEqualAfterAWrongClockWasCorrected(t *testing.T) {
	const day = 24 * time.Hour
	for _, wrong := range []time.Duration{day, 365 * day, -day, -365 * day} {
		t.Run(wrong.String(), func(t *testing.T) {
			now, right, other := someDay, process(1), process(2)
			mustWrite(t, right, now, addition(1))
			mustWrite(t, right, now, protocol.WriteShared{Key: "offer", Value: "yes", Keep: 12 * time.Hour})
			mustWrite(t, right, now, protocol.WriteShared{Key: "element", Op: protocol.SharedMerge, Value: "yes", Keep: 12 * time.Hour})
			mustWrite(t, right, now, protocol.WriteShared{Key: "today", Op: protocol.SharedAdd, Add: 5, Keep: 12 * time.Hour})
			exchange(t, now, right, other)

			mustWrite(t, other, now.Add(wrong), protocol.WriteShared{Key: lww, Value: "old"})
			mustWrite(t, other, now.Add(wrong), addition(2))
			for range 3 { // the other node must not combine a count that still changes
				now = now.Add(time.Second)
				mustWrite(t, right, now, addition(4))
				copyAll(t, now, right, other)
				copyAll(t, now.Add(wrong), other, right)
			}

			exchange(t, now, right, other)
			mustWrite(t, right, now, protocol.WriteShared{Key: lww, Value: "new", Keep: time.Hour})
			mustWrite(t, other, now, protocol.WriteShared{Key: counter, Op: protocol.SharedAdd, Add: 16, Keep: time.Hour})
			check := func(want string) {
				t.Helper()
				exchange(t, now, right, other)
				for _, s := range []*Store{right, other} {
					if got := fmt.Sprint([]string{shows(s, lww), shows(s, counter), shows(s, "offer"), shows(s, "element"), shows(s, "today")}); got != want {
						t.Fatalf("R16: a node shows %s, want %s", got, want)
					}
				}
			}
			check("[new 31 yes yes 5]")
			now = now.Add(2 * time.Hour)
			mustWrite(t, right, now, addition(1))
			check("[ 1 yes yes 5]")
		})
	}
}

func TestAReplacementIsRememberedUntilItIsOldItself(t *testing.T) {
	for old, want := range map[uint64]int{50: 1, 200: 0} {
		e := tidy(entry{Replaced: []replaced{{Stamp: 10, At: 100}}}, horizon{old: old})
		if len(e.Replaced) != want {
			t.Errorf("R7: when changes before %d are old, %d replacements at 100 are left, want %d", old, len(e.Replaced), want)
		}
	}
}
