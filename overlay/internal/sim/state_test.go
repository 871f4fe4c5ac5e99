package sim

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// TestEntriesOfAKilledNodeDisappearWithinTwoSeconds needs no message for each entry: the directory notices the crash.
func TestEntriesOfAKilledNodeDisappearWithinTwoSeconds(t *testing.T) {
	forSeeds(t, 5, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 8)
		for _, n := range w.Nodes {
			n.Write("online")
		}
		waitFor(t, w, 100*time.Millisecond, func() string { return w.EqualStates(w.Nodes) })
		w.Crash(w.Nodes[0])
		took := waitFor(t, w, 2*time.Second, func() string { return w.EqualStates(w.Nodes[1:]) })
		t.Logf("seed %d: after %v", seed, took)
	})
}

// TestBothSidesOfAPartitionHaveTheSameStateAfterIt: both sides write during the partition. Entries of the other side are hidden.
func TestBothSidesOfAPartitionHaveTheSameStateAfterIt(t *testing.T) {
	forSeeds(t, 5, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 8)
		discover(w.Nodes, w.Nodes)
		left, right := w.Nodes[:4], w.Nodes[4:]
		for _, n := range w.Nodes {
			n.Write("kept")
			n.Write("deleted")
		}
		w.Run(time.Second)
		w.Partition(left)
		w.Run(30 * time.Second)
		for _, n := range w.Nodes {
			n.Erase("deleted")
			n.Write("new")
		}
		for _, side := range [][]*Node{left, right} {
			waitFor(t, w, time.Second, func() string { return w.EqualStates(side) })
		}
		w.Heal(left)
		waitFor(t, w, time.Minute, w.Settled)
		took := waitFor(t, w, 15*time.Second, func() string { return w.EqualStates(w.Nodes) })
		t.Logf("seed %d: %v after the member lists were equal", seed, took)
	})
}

// TestAnUnusedStateSendsNothing compares the messages of a cluster.
func TestAnUnusedStateSendsNothing(t *testing.T) {
	w := startSettled(t, 1, 8)
	atStart := maps.Clone(w.Report.Messages) // a new node asks its peers for their entries
	w.Run(time.Minute)
	for _, name := range []string{"state_digest", "state_pull", "state_replicas"} {
		if n := w.Report.Messages[name] - atStart[name]; n > 0 {
			t.Errorf("%d messages %s", n, name)
		}
	}
}

// TestANewNodeIsSyncedWhenItHasTheEntriesOfAllOthers checks the moment at which the node becomes ready.
func TestANewNodeIsSyncedWhenItHasTheEntriesOfAllOthers(t *testing.T) {
	forSeeds(t, 20, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 12)
		for _, n := range w.Nodes {
			n.Write("online")
		}
		w.Run(time.Second)
		n := w.Start(w.Nodes[seed%12].host.addr)
		took := waitFor(t, w, time.Minute, func() string {
			if n.synced < 0 {
				return "the node is not synced"
			}
			return ""
		})
		if t.Logf("seed %d: after %v", seed, took); n.synced != 12 {
			t.Errorf("seed %d: when the new node was synced, it had the entries of %d nodes, want 12", seed, n.synced)
		}
	})
}

// TestSharedEntriesOutliveTheirWriters: both sides of a partition write and delete, and the first writer crashes. New nodes have the same
// entries as the others.
func TestSharedEntriesOutliveTheirWriters(t *testing.T) {
	forSeeds(t, 5, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 8)
		discover(w.Nodes, w.Nodes)
		left, right := w.Nodes[:4], w.Nodes[4:]
		write := func(n *Node, ops ...protocol.SharedOp) {
			for _, op := range ops {
				n.WriteShared(op)
				w.Run(time.Second)
			}
		}
		write(left[0], protocol.SharedPut, protocol.SharedMerge, protocol.SharedAdd)
		waitFor(t, w, 100*time.Millisecond, func() string { return w.EqualStates(w.Nodes) })
		w.Crash(left[0])
		w.Partition(left)
		write(left[1], protocol.SharedPut, protocol.SharedRemove, protocol.SharedAdd)
		write(right[0], protocol.SharedPut, protocol.SharedMerge, protocol.SharedAdd, protocol.SharedDelete)
		w.Run(30 * time.Second)
		w.Heal(left)
		waitFor(t, w, time.Minute, w.Settled)
		w.Start(w.Nodes[1].Addr())
		present := w.Nodes[1:]
		took := waitFor(t, w, 30*time.Second, func() string { return w.EqualStates(present) })
		t.Logf("seed %d: %v after the member lists were equal", seed, took)
		entries := present[0].shared.entries
		if got := entries[lastWins].Versions; len(got) != 2 || !got[0].Deleted {
			t.Errorf("the deletion must win, and the value of the other side must be there as one that has lost: %+v", got)
		}
		if got := entries[siblings].Versions; len(got) != 1 {
			t.Errorf("only the value of one side was not deleted: %+v", got)
		}
	})
}

// TestDeletedEntriesAreForgottenEverywhere: the other side of a partition still has the entries. Later no node remembers them, and none
// returns.
func TestDeletedEntriesAreForgottenEverywhere(t *testing.T) {
	forSeeds(t, 3, func(t *testing.T, seed uint64) {
		cfg := LAN(seed)
		cfg.Core.State.Shared.RememberFor = 3 * time.Minute
		w := New(cfg)
		for range 6 {
			w.Start()
		}
		discover(w.Nodes, w.Nodes)
		waitFor(t, w, 20*time.Second, w.Settled)
		left, right := w.Nodes[:3], w.Nodes[3:]
		for _, op := range []protocol.SharedOp{protocol.SharedPut, protocol.SharedMerge} {
			right[0].WriteShared(op)
			w.Run(time.Second)
		}
		w.Partition(left)
		w.Run(time.Minute)
		left[0].WriteShared(protocol.SharedDelete)
		left[0].WriteShared(protocol.SharedRemove)
		w.Run(time.Minute)
		w.Heal(left)
		waitFor(t, w, time.Minute, w.Settled)
		none := func() string {
			for _, n := range w.Nodes {
				if e := n.shared.entries; len(e[siblings].Versions) > 0 || !e[lastWins].Versions[0].Deleted {
					return fmt.Sprintf("%v has %+v", n, e)
				}
			}
			return w.EqualStates(w.Nodes)
		}
		waitFor(t, w, 15*time.Second, none)
		waitFor(t, w, cfg.Core.State.Shared.RememberFor+time.Minute, func() string {
			for _, n := range w.Nodes {
				if left := n.core.Stats().State.Entries; left > 0 {
					return fmt.Sprintf("%v remembers %d entries", n, left)
				}
			}
			return ""
		})
		w.Run(time.Minute)
		mustBeValid(t, w)
	})
}

// TestAPeerThatForwardsEntriesCannotChangeThem takes an update on its way, and sends it to another node with changes.
func TestAPeerThatForwardsEntriesCannotChangeThem(t *testing.T) {
	forSeeds(t, 3, func(t *testing.T, seed uint64) {
		cfg := LAN(seed)
		cfg.Signed = true
		w := New(cfg)
		for range 4 {
			w.Start()
		}
		nodes := w.Nodes[:4]
		discover(nodes, nodes)
		waitFor(t, w, 20*time.Second, w.Settled)
		owner, updates := nodes[1], []protocol.Gossip(nil)
		owner.Tap = func(m protocol.Message) {
			if g, ok := m.(protocol.Gossip); ok && g.ID.Stream == protocol.StateStream {
				updates = append(updates, g)
			}
		}
		equal := func() string { return w.EqualStates(nodes) }
		owner.Write("leader")
		waitFor(t, w, 100*time.Millisecond, equal)
		first := updates[0]
		owner.Write("leader")
		waitFor(t, w, 100*time.Millisecond, equal)

		w.checks.hostile = true
		e := w.Hostile()
		next := updates[len(updates)-1]
		next.ID.Seq++
		last := next.Body.(protocol.StateUpdate)
		following := protocol.StateUpdate{Incarnation: last.Incarnation, After: last.Version, Version: last.Version + 1, Delete: []string{"leader"}}
		forgeries := map[string]func() protocol.Message{
			"removes the entry": func() protocol.Message { next.Body = following; return next },
			"removes the entry, with its own signature": func() protocol.Message {
				u := following
				head := u.Head()
				e.sign(head)
				u.Proof = head.Proof
				next.Body = u
				return next
			},
			"removes the entry, with the signature of the last update": func() protocol.Message {
				u := following
				u.Entries, u.Proof = last.Entries, last.Proof
				next.Body = u
				return next
			},
			"sends an empty list": func() protocol.Message {
				head := last.Head()
				head.Version++
				return replicas(protocol.StateReplica{Head: *head, Owner: owner.ID})
			},
		}
		for what, forge := range forgeries {
			e.joined(nodes[0], forge())
			w.Run(time.Second)
			if problem := equal(); problem != "" {
				t.Fatalf("seed %d: a peer %s: %s", seed, what, problem)
			}
		}
		if n := w.Report.Faults["forged statement"]; n != len(forgeries) {
			t.Errorf("seed %d: %d connections were closed because of a forged statement, want %d", seed, n, len(forgeries))
		}
		owner.Write("leader")
		waitFor(t, w, 100*time.Millisecond, equal)

		// An old update with the next number is valid. Nodes then ignore the next update, and pull it later.
		next.ID.Seq, next.Body = updates[len(updates)-1].ID.Seq+1, first.Body
		e.joined(nodes[0], next)
		w.Run(time.Second)
		owner.Write("leader")
		took := waitFor(t, w, 15*time.Second, equal)
		t.Logf("seed %d: after an old update was sent again, the next one needed %v", seed, took)
	})
}
