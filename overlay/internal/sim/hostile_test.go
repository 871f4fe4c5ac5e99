package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// attacked returns a cluster of 3 nodes with low limits, and a hostile process.
func attacked(seed uint64) (*World, *Hostile) {
	cfg := LAN(seed)
	cfg.Core.Views.LinksMax = 8
	cfg.Core.Broadcast.WindowsMax = 16
	cfg.Core.Broadcast.MissingMax, cfg.Core.Broadcast.CacheCount = 64, 8
	cfg.Core.Broadcast.BodyMax = 64 << 10
	cfg.Core.Directory.EntriesMax, cfg.Core.Directory.NewMax = 16, 48
	cfg.Core.Directory.BytesMax = 1 << 20
	calls := &cfg.Core.Calls.Receiver
	calls.OpenMax, calls.CallersMax, calls.OpenBytes, calls.GatheredBytes = 4, 8, 100<<10, 64<<10
	cfg.Core.State.OwnerBytes, cfg.Core.State.TotalBytes, cfg.Core.State.Shared.Bytes = 70_000, 70_000, 22_000
	w := New(cfg)
	for range 3 {
		w.Start()
	}
	for _, n := range w.Nodes {
		n.Contacts(w.Nodes[0].Addr())
	}
	w.Run(5 * time.Second)
	return w, w.Hostile()
}

func someID(b byte) (id peer.ID) {
	for i := range id {
		id[i] = b
	}
	return id
}

// attacks sends messages that must be ignored. The key is the reason that the node must report.
var attacks = map[string]func(w *World, e *Hostile, v *Node){
	"call_for_wrong_node": func(_ *World, e *Hostile, v *Node) {
		id := protocol.CallID{Caller: e.ID, Target: someID(7), Seq: 1}
		e.Says(v, protocol.LinkPool, protocol.Ask{Call: protocol.Call{ID: id, Oldest: 1, From: e.Self(), Request: hostileRequest, Remaining: time.Second}})
	},
	"call_payload_unavailable": func(_ *World, e *Hostile, v *Node) {
		m := e.newCall(1, time.Second)
		m.Size = 100
		e.joined(v, m, protocol.CallBody{ID: m.ID, Gone: true})
	},
	"broadcast_malformed": func(_ *World, e *Hostile, v *Node) {
		e.joined(v, protocol.IHave{Stream: 1, Ranges: []protocol.Range{{Origin: e.ID, From: 5, To: 2}}})
	},
	"broadcast_forged_own": func(_ *World, e *Hostile, v *Node) { e.joined(v, e.gossip(v.ID, 1000, 16)) },
	"broadcast_too_large":  func(_ *World, e *Hostile, v *Node) { e.joined(v, e.gossip(e.ID, 1, 200<<10)) },
	"broadcast_sequence_too_high": func(_ *World, e *Hostile, v *Node) {
		e.SaysSlowly(v, protocol.LinkOverlay, 400*time.Millisecond, protocol.Join{Self: e.Self()}, e.beacon(1), e.beacon(2), e.beacon(3), e.beacon(1<<39))
	},
	"broadcast_range_too_large": func(_ *World, e *Hostile, v *Node) {
		e.SaysSlowly(v, protocol.LinkOverlay, 100*time.Millisecond, protocol.Join{Self: e.Self()}, e.beacon(1),
			e.hasEveryOther(10, 12))
	},
	"broadcast_too_many_missing": func(_ *World, e *Hostile, v *Node) {
		e.joined(v, e.hasEveryOther(10, 6), e.hasEveryOther(30, 6), e.hasEveryOther(50, 6))
	},
	"broadcast_too_many_senders": func(_ *World, e *Hostile, v *Node) {
		var all []protocol.Message
		for i := range 40 {
			m := e.has(1, 1)
			m.Ranges[0].Origin = someID(byte(100 + i))
			all = append(all, m)
		}
		e.joined(v, all...)
	},
	"call_invalid_size": func(_ *World, e *Hostile, v *Node) {
		m := e.newCall(1, time.Second)
		m.Request.Payload = make([]byte, 5000) // but Size is 0
		e.joined(v, m)
	},
	"call_from_too_many_callers": func(_ *World, e *Hostile, v *Node) {
		var all []protocol.Message
		for i := range 12 {
			m := e.newCall(1, time.Second)
			m.ID.Caller = someID(byte(100 + i))
			all = append(all, m)
		}
		e.joined(v, all...)
	},
	"call_limit_reached": func(_ *World, e *Hostile, v *Node) {
		v.world.apps.behavior.Hang = 1
		var all []protocol.Message
		for i := range uint64(12) {
			m := e.newCall(i+1, 5*time.Second)
			m.Oldest = 1
			all = append(all, m)
		}
		e.joined(v, all...)
	},
	"call_number_used_twice": func(w *World, e *Hostile, v *Node) {
		w.apps.behavior.Hang = 1
		e.joined(v, e.newCall(1, time.Minute))
		w.Run(35 * time.Second)
		e.joined(v, e.newCall(1, time.Minute))
	},
	"call_payload_without_memory": func(_ *World, e *Hostile, v *Node) {
		v.world.apps.behavior.Hang = 1
		var calls, bodies []protocol.Message
		for seq := range uint64(2) {
			m := e.newCall(seq+1, 5*time.Second)
			m.Oldest, m.Size = 1, 60<<10
			calls, bodies = append(calls, m), append(bodies, protocol.CallBody{ID: m.ID, Payload: make([]byte, m.Size)})
		}
		e.joined(v, append(calls, bodies...)...)
	},
	"call_reports_limit_reached": func(w *World, e *Hostile, v *Node) {
		w.apps.behavior.Hang = 1
		w.Nodes[1].Ask(protocol.Selector{}, 4*time.Second, 32, 0)
		reports := protocol.Echo{ID: protocol.CallID{Caller: w.Nodes[1].ID, Seq: 1}, PeerReports: make([]protocol.PeerReport, 1000)}
		for i := range reports.PeerReports {
			reports.PeerReports[i] = protocol.PeerReport{Witness: e.ID, Node: e.ID, Kind: protocol.ReportPending}
		}
		e.joined(v, reports, reports)
	},
	"member_list_too_large": func(_ *World, e *Hostile, v *Node) {
		large := invented(50, 2)
		for _, m := range large {
			entry := protocol.RecordsOf(m)[0].Entry
			for i := range protocol.MaxHandlers {
				entry.Handlers = append(entry.Handlers, fmt.Sprintf("%0255d", i))
			}
		}
		e.joined(v, large...)
	},
	"record_invalid_down_state": func(w *World, e *Hostile, v *Node) {
		e.records(v, protocol.Record{Entry: w.Nodes[1].core.Self(), Down: 1 << 45})
	},
	"report_invalid_counter": func(w *World, e *Hostile, v *Node) {
		e.records(v, e.opinion(w.Nodes[1], func(o *protocol.Opinion) { o.Counter = 1 << 50 }))
	},
	"report_newer_than_record": func(w *World, e *Hostile, v *Node) {
		e.records(v, e.opinion(w.Nodes[1], func(o *protocol.Opinion) { o.Version += 5 }))
	},
	"report_about_wrong_node": func(w *World, e *Hostile, v *Node) {
		e.records(v, e.opinion(w.Nodes[1], func(o *protocol.Opinion) { o.Accused = someID(3) }))
	},
	"node_identity_changed": func(w *World, e *Hostile, v *Node) {
		forged := *w.Nodes[1].core.Self()
		forged.Name, forged.Version = "another", forged.Version+1
		e.records(v, protocol.Record{Entry: &forged})
	},
	"record_invalid_incarnation": func(w *World, e *Hostile, v *Node) {
		forged := *w.Nodes[1].core.Self()
		forged.Incarnation += 1 << 30
		e.records(v, protocol.Record{Entry: &forged})
	},
	"record_invalid_version": func(w *World, e *Hostile, v *Node) {
		forged := *w.Nodes[1].core.Self()
		forged.Version = 1 << 40
		e.records(v, protocol.Record{Entry: &forged})
	},
	"down_again_too_soon": func(_ *World, e *Hostile, v *Node) {
		self := v.core.Self()
		for i := range uint64(20) {
			e.records(v, protocol.Record{Tombstone: &protocol.Tombstone{ID: v.ID, Name: self.Name, Started: self.Started, Incarnation: self.Started + i}})
		}
	},
	"own_record_forged": func(_ *World, e *Hostile, v *Node) {
		forged := *v.core.Self()
		forged.Version += 3
		e.records(v, protocol.Record{Entry: &forged})
	},
	"unexpected_pong": func(_ *World, e *Hostile, v *Node) {
		e.Says(v, protocol.LinkProbe, protocol.Pong{Seq: 1 << 40, Echo: time.Hour})
	},
	"request_with_wrong_node_id": func(_ *World, e *Hostile, v *Node) {
		other := e.Self()
		other.ID = someID(9)
		e.Says(v, protocol.LinkOverlay, protocol.Join{Self: other})
	},
	"forged_own_result": func(w *World, e *Hostile, v *Node) {
		w.apps.behavior.Hang = 1
		v.Ask(protocol.Selector{}, 4*time.Second, 32, 0)
		id := protocol.CallID{Caller: v.ID, Seq: 1}
		forged := protocol.NodeResult{Node: v.ID, Incarnation: 1, Result: protocol.Result{Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished, Size: 100}}
		e.Says(v, protocol.LinkPool, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 1, Results: []protocol.NodeResult{forged}}},
			protocol.StatusAnswer{ID: id, Node: v.ID, Stage: protocol.StageFinished, Result: &forged}, protocol.Answer{ID: id, Node: v.ID, Result: &forged})
	},
	"too_many_direct_reports": func(w *World, _ *Hostile, v *Node) {
		w.apps.behavior.Hang = 1
		v.Ask(protocol.Selector{}, 4*time.Second, 32, 0)
		id := protocol.CallID{Caller: v.ID, Seq: 1}
		for range 24 {
			w.Hostile().Says(v, protocol.LinkPool, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 1}})
		}
	},
	"unexpected_accept": func(_ *World, e *Hostile, v *Node) { e.Says(v, protocol.LinkOverlay, protocol.Accept{Self: e.Self()}) },
	"unexpected_refuse": func(_ *World, e *Hostile, v *Node) {
		e.Says(v, protocol.LinkOverlay, protocol.Refuse{Why: protocol.RefuseFull})
	},
	"neighbor_message_on_wrong_link": func(_ *World, e *Hostile, v *Node) { e.Says(v, protocol.LinkPool, protocol.Join{Self: e.Self()}) },
	"call_on_wrong_link":             func(_ *World, e *Hostile, v *Node) { e.Says(v, protocol.LinkPool, e.newCall(1, time.Second)) },
	"broadcast_from_non_neighbor": func(_ *World, e *Hostile, v *Node) {
		e.Says(v, protocol.LinkPool, e.beacon(1))
	},
	"own_shuffle_returned": func(_ *World, e *Hostile, v *Node) {
		e.joined(v, protocol.Shuffle{Origin: v.info(), TTL: 3, Peers: []protocol.PeerInfo{e.Self()}})
	},
	"repeated_neighbor_request": func(_ *World, e *Hostile, v *Node) { e.joined(v, protocol.Join{Self: e.Self()}) },
	"unexpected_shuffle_reply": func(w *World, e *Hostile, _ *Node) { // a node without peers sends no Shuffle
		e.Says(w.Start(), protocol.LinkPool, protocol.ShuffleReply{Peers: []protocol.PeerInfo{e.Self()}})
	},
	"too_many_links_without_request": func(_ *World, e *Hostile, v *Node) {
		for range 12 {
			e.Says(v, protocol.LinkOverlay)
		}
	},
	"random_walk_from_non_neighbor": func(_ *World, e *Hostile, v *Node) {
		e.Says(v, protocol.LinkOverlay, protocol.ForwardJoin{Joiner: e.Self(), TTL: 3})
	},
	"random_walk_without_node": func(_ *World, e *Hostile, v *Node) {
		e.joined(v, protocol.ForwardJoin{Joiner: protocol.PeerInfo{ID: e.ID, Name: e.Name}, TTL: 3})
	},
	"state_from_non_neighbor": func(_ *World, e *Hostile, v *Node) { e.Says(v, protocol.LinkPool, protocol.StateDigest{Digest: 1}) },
	"state_other_group": func(_ *World, e *Hostile, v *Node) {
		e.joined(v, protocol.StatePull{Group: "a"}, protocol.GroupUpdate{Origin: e.ID, Until: e.ID})
	},
	"state_forged_own": func(_ *World, e *Hostile, v *Node) {
		e.joined(v, replicas(replicaOf(v.ID, 1)))
	},
	"state_malformed": func(_ *World, e *Hostile, v *Node) {
		e.joined(v, replicas(replicaOf(e.ID, 1, protocol.StateEntry{Key: "a", Version: 7})))
	},
	"state_mismatch": func(_ *World, e *Hostile, v *Node) {
		old, changed := replicaOf(e.ID, 1), replicaOf(e.ID, 2)
		changed.Base, changed.Kept = 1, []uint64{1}
		e.joined(v, replicas(old), replicas(changed))
	},
	"state_too_large": func(_ *World, e *Hostile, v *Node) {
		value := string(make([]byte, 40_000))
		e.joined(v, replicas(replicaOf(e.ID, 2, protocol.StateEntry{Key: "a", Value: value, Version: 1}, protocol.StateEntry{Key: "b", Value: value, Version: 2})))
	},
	"state_full": func(_ *World, e *Hostile, v *Node) {
		large := protocol.StateEntry{Key: "large", Value: string(make([]byte, 40_000)), Version: 1}
		e.joined(v, replicas(replicaOf(v.world.Nodes[2].ID, 1, large), replicaOf(v.world.Nodes[1].ID, 1, large)))
	},
	"shared_malformed": func(_ *World, e *Hostile, v *Node) { e.joined(v, shared(protocol.SharedEntry{})) },
	"shared_clock": func(_ *World, e *Hostile, v *Node) {
		e.joined(v, shared(protocol.SharedEntry{Key: "k", Cleared: 1 << 63}))
	},
	"shared_full": func(_ *World, e *Hostile, v *Node) {
		e.joined(v, shared(protocol.SharedEntry{Key: "k", Versions: []protocol.SharedVersion{{Writer: e.ID, Stamp: 1, Value: string(make([]byte, 60_000))}}}))
	},
	"member_list_full": func(w *World, e *Hostile, v *Node) {
		e.joined(v, invented(50, 10)...)
		w.Hostile().joined(v, invented(70, 10)...)
	},
	"too_many_new_members":          func(_ *World, e *Hostile, v *Node) { e.joined(v, invented(50, 13)...) },
	"new_members_from_non_neighbor": func(_ *World, e *Hostile, v *Node) { e.Says(v, protocol.LinkPool, invented(50, 1)...) },
}

// invented returns messages that introduce members that do not exist.
func invented(first, count int) (all []protocol.Message) {
	for i := range count {
		id := someID(byte(first + i))
		e := &protocol.Entry{ID: id, Name: id.Short(), Started: 5, Incarnation: 5, Version: 1}
		all = append(all, protocol.SyncRecords{Records: []protocol.Record{{Entry: e}}, More: true})
	}
	return all
}

// forgeries are the attacks that write data in the name of other nodes. All nodes have the same key, so this is possible, and
// invariants can be violated. But no node may panic.
var forgeries = map[string]bool{"member_list_full": true, "too_many_new_members": true, "member_list_too_large": true, "call_reports_limit_reached": true, "broadcast_too_many_senders": true, "own_record_forged": true}

// joined sends messages after the process has joined the active view of a node.
func (e *Hostile) joined(v *Node, messages ...protocol.Message) {
	e.Says(v, protocol.LinkOverlay, append([]protocol.Message{protocol.Join{Self: e.Self()}}, messages...)...)
}

func (e *Hostile) records(v *Node, r protocol.Record) {
	e.Says(v, protocol.LinkProbe, protocol.SyncRecords{Records: []protocol.Record{r}})
}

// opinion returns an accusation with an error.
func (e *Hostile) opinion(about *Node, wrong func(*protocol.Opinion)) protocol.Record {
	self := about.core.Self()
	o := protocol.Opinion{Accused: about.ID, Incarnation: self.Incarnation, Version: self.Version, Author: e.ID, Counter: 1, Accuse: true}
	wrong(&o)
	return protocol.Record{Entry: self, Opinions: []protocol.Opinion{o}}
}

func replicas(all ...protocol.StateReplica) protocol.Message {
	return protocol.StateReplicas{Replicas: all}
}

// replicaOf returns a replica that nodes show, with all entries of an owner.
func replicaOf(owner peer.ID, version uint64, put ...protocol.StateEntry) protocol.StateReplica {
	return protocol.StateReplica{Head: protocol.StateHead{Incarnation: 1 << 60, Version: version, Entries: protocol.HashEntries(put)}, Owner: owner, Put: put}
}

func shared(e protocol.SharedEntry) protocol.Message {
	return protocol.StateReplicas{Shared: []protocol.SharedEntry{e}}
}

func (e *Hostile) beacon(seq uint64) protocol.Gossip {
	return protocol.Gossip{ID: protocol.MsgID{Origin: e.ID, Stream: protocol.DirStream, Seq: seq}, Body: protocol.BeaconBody{}}
}

func (e *Hostile) has(from, to uint64) protocol.IHave {
	return protocol.IHave{Stream: protocol.DirStream, Ranges: []protocol.Range{{Origin: e.ID, From: from, To: to}}}
}

func (e *Hostile) gossip(origin peer.ID, seq uint64, size int) protocol.Gossip {
	return protocol.Gossip{ID: protocol.MsgID{Origin: origin, Stream: 1, Seq: seq}, Body: protocol.CastBody{Method: "evil", Payload: make([]byte, size)}}
}

func (e *Hostile) newCall(seq uint64, budget time.Duration) protocol.Call {
	return protocol.Call{
		ID: protocol.CallID{Caller: e.ID, Seq: seq}, Round: 1, Oldest: seq, From: e.Self(), Request: hostileRequest, Remaining: budget,
	}
}

var hostileRequest = protocol.Request{Mode: protocol.ModeCall, Method: method}

// attackAll runs all attacks, each against a new cluster, and adds the events to a report.
func attackAll(t *testing.T, total *Report) {
	t.Helper()
	for why, attack := range attacks {
		w, e := attacked(11)
		w.checks.hostile = true
		attack(w, e, w.Nodes[0])
		w.Run(10 * time.Second)
		if w.Failed() != "" && !forgeries[why] {
			t.Errorf("%s: %s", why, w.Failed())
		}
		if w.Report.Ignored[why] == 0 {
			t.Errorf("%s: a hostile peer was not ignored for it: %v", why, w.Report.Ignored)
		}
		total.Add(&w.Report)
	}
}

func TestAHostilePeerIsIgnoredAndHarmsNobody(t *testing.T) {
	quick.SkipHeavy(t)
	total := NewReport()
	attackAll(t, &total)
}

// hasEveryOther announces count broadcasts, none of which follows another.
func (e *Hostile) hasEveryOther(from, count uint64) protocol.IHave {
	m := e.has(from, from)
	for i := uint64(1); i < count; i++ {
		m.Ranges = append(m.Ranges, e.has(from+2*i, from+2*i).Ranges...)
	}
	return m
}
