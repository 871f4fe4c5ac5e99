package shared

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func expiring(number int64, keep time.Duration) protocol.WriteShared {
	w := addition(number)
	w.Keep = keep
	return w
}

func TestAnExpiredCounterIsDroppedWithin20Seconds(t *testing.T) {
	for offset := range 5 {
		s, now := process(1), someDay.Add(time.Duration(offset)*time.Second)
		mustWrite(t, s, now, expiring(1, time.Minute))
		s.Wake(now.Add(time.Minute + dropAfter - time.Millisecond))
		kept := s.Len()
		s.Changes()
		s.Wake(now.Add(time.Minute + 15*time.Second)) // package state calls Wake every 5 seconds
		if kept != 1 || s.Len() != 0 || s.Bytes() != 0 || len(s.ended) != 0 || len(s.Changes()) != 0 {
			t.Errorf("R18: %d entries just after the expiry, and %d with %d bytes later", kept, s.Len(), s.Bytes())
		}
	}
}

// The other node has received only the first write.
func TestACounterIsKeptIfAnotherCopyMayNeverExpire(t *testing.T) {
	deletion := protocol.WriteShared{Key: counter, Op: protocol.SharedRemove}
	for name, later := range map[string][]protocol.WriteShared{
		"keep was added": {expiring(1, time.Minute)},
		"it was deleted": {deletion, expiring(1, time.Minute)},
	} {
		s, other := process(1), process(2)
		mustWrite(t, s, someDay, addition(100))
		copyAll(t, someDay, other, s)
		for _, w := range later {
			mustWrite(t, s, someDay, w)
		}
		exchange(t, someDay.Add(time.Hour), s, other)
		if got := shows(other, counter); got != "" {
			t.Errorf("R10: %s, and the counter returns with %s", name, got)
		}
	}
}

func TestACountFromAWrongClockEndsNoRunningOne(t *testing.T) {
	right, wrong := process(1), process(2)
	mustWrite(t, right, someDay, expiring(1, 12*time.Hour))
	mustWrite(t, wrong, someDay.Add(24*time.Hour), expiring(2, time.Hour))
	exchange(t, someDay, right, wrong)
	if got := shows(right, counter); got != "3" {
		t.Errorf("R16: the sum is %s", got)
	}
}

// One process keeps the counter running. The other one adds without keep after its own has passed, so only its count is
// not combined.
func TestACombinedCountEndsNoCountOfItsOwnCounter(t *testing.T) {
	const day = 24 * time.Hour
	quiet, busy := process(1), process(2)
	mustWrite(t, quiet, someDay, expiring(100, 30*day))
	exchange(t, someDay, quiet, busy)
	mustWrite(t, busy, someDay, expiring(1, time.Minute))
	for hour := 1; hour <= 200; hour++ {
		now := someDay.Add(time.Duration(hour) * time.Hour)
		if hour == 10 {
			mustWrite(t, quiet, now, addition(0))
		} else if hour < 20 {
			mustWrite(t, busy, now, addition(0))
		}
		exchange(t, now, quiet, busy)
	}
	if got := shows(quiet, counter); got != "101" {
		t.Errorf("R8: the sum is %s", got)
	}
}

// A key is used again and again, each time after all clocks have seen it expire. Some nodes have dropped it by then,
// and others have not. Messages get lost, or arrive during a later use.
func TestEachUseOfAKeyHasOnlyItsOwnAdditions(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		duration := func(what string, most time.Duration) time.Duration {
			return time.Duration(rapid.Int64Range(0, most.Milliseconds()).Draw(t, what)) * time.Millisecond
		}
		spread := rapid.SampledFrom([]time.Duration{0, 2 * time.Second, time.Minute, 160 * time.Minute}).Draw(t, "spread")
		now, keep := someDay, spread+time.Minute
		var nodes []*node
		for i := range rapid.IntRange(2, 4).Draw(t, "nodes") {
			nodes = append(nodes, &node{Store: process(i), skew: duration("skew", spread)})
		}
		var sent []entry
		for range rapid.IntRange(1, 4).Draw(t, "uses") {
			var sum int64
			for step := range rapid.IntRange(1, 12).Draw(t, "steps") {
				now = now.Add(duration("pause", 4*time.Second))
				n := nodes[rapid.IntRange(0, len(nodes)-1).Draw(t, "node")]
				if step > 0 && rapid.Bool().Draw(t, "receives") {
					n.Merge(now.Add(n.skew), &sent[rapid.IntRange(0, len(sent)-1).Draw(t, "message")])
					continue
				}
				w := expiring(1, keep)
				n.Write(now.Add(n.skew), &w)
				update, _ := n.Update(counter)
				sent = append(sent, update)
				sum++
			}
			for _, n := range append(nodes, nodes...) {
				for _, from := range nodes {
					n.Merge(now.Add(n.skew), new(from.copyOf(counter)))
				}
			}
			for _, n := range nodes {
				if got := shows(n.Store, counter); got != fmt.Sprint(sum) || n.Digest() != nodes[0].Digest() {
					t.Fatalf("R18: a node shows %q after %d additions: %v", got, sum, n)
				}
			}
			now = now.Add(keep + spread + time.Second + duration("rest", 30*time.Second))
		}
	})
}

// The limit is lower than that of a sidecar with 128 MiB. Each node gets the requests of half of the users.
func TestARateLimitRunsForAWeek(t *testing.T) {
	const users = 500
	cfg, minutes := Config{RememberFor: Default().RememberFor, Bytes: 2 << 20}, 7*24*60
	if testing.Short() {
		minutes = 60
	}
	nodes, most := []*Store{New(cfg, peer.ID{1}), New(cfg, peer.ID{2})}, 0
	for i := range minutes * users {
		now := someDay.Add(time.Duration(i) * (time.Minute / users))
		w := expiring(1, 2*time.Minute)
		w.Key = fmt.Sprint("limits/", i%users, ":", i/users)
		own, other := nodes[i%2], nodes[(i+1)%2]
		if refused := own.Write(now, &w); refused != "" {
			t.Fatalf("R18: after %d minutes: %s", i/users, refused)
		}
		update, _ := own.Update(w.Key)
		other.Merge(now, &update)
		own.Changes()
		most = max(most, own.Bytes())
	}
	t.Logf("in %d minutes, a node had at most %d bytes of entries", minutes, most)
}
