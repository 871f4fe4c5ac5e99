package core

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestALoneNodeBeginsAClusterOnlyWhenItsSearchIsDone(t *testing.T) {
	s := newLoneStory(t)
	s.give(protocol.Contacts{Contacts: contactsOf(1)})
	s.give(protocol.Searched{Open: contactsOf(1)})
	s.pass(2 * probeEvery)
	s.expect("it waits, and only the views dial", count[protocol.StateSynced](s)+len(s.dials(protocol.OwnerHeal)) == 0)
	s.give(protocol.Searched{Recalled: contactsOf(2, 3)})
	s.expect("it probes its former members at once", len(s.dials(protocol.OwnerHeal)) == 2)
	s.give(protocol.Searched{Done: true})
	s.expect("it is the first", slices.Equal(seen[protocol.StateSynced](s), []protocol.StateSynced{{First: true}}))
}

func TestProbesAreLimitedAndConnectSeparateClusters(t *testing.T) {
	s := newStory(t)
	s.give(protocol.Searched{Open: contactsOf(6, 6, 20)})
	probes := s.dials(protocol.OwnerHeal)
	s.expect("each address is probed once", len(probes) == 2)
	s.give(protocol.Probe{Contacts: contactsOf(21, 22, 23, 24, 25, 26, 27)})
	s.expect("only a few run at a time", len(s.dials(protocol.OwnerHeal)) == probesMax-2)
	s.connect(6, probes[0], infoOf(6))
	s.expect("a member gets no bridge", len(s.dials(protocol.OwnerViews)) == 0)
	s.connect(20, probes[1], infoOf(20))
	s.expect("another node gets one", len(s.dials(protocol.OwnerViews)) == 1)
}

// The peer's first member list can be from a time when it was new itself.
func TestANewNodeRequestsTheMembersOfAPeerThatIsComplete(t *testing.T) {
	s := newLoneStory(t)
	s.addPeer(1)
	s.addPeer(2)
	s.receive(1, recordsOf(1, 2))
	s.pass(500 * time.Millisecond)
	s.out = nil
	s.receive(1, protocol.StateReplicas{})
	s.expect("the node requests the list", count[protocol.SyncHashes](s) == 1)
	s.pass(2*requestAgain - time.Millisecond)
	s.expect("it repeats that once a second", count[protocol.SyncHashes](s) == 1)
	s.receive(2, recordsOf(1, 2))
	s.receive(1, protocol.SyncRecords{More: true})
	s.expect("another peer's list or a part is not enough", s.state.Common.IsSyncing())
	s.receive(1, recordsOf(1, 2))
	s.expect("with the list, it has joined", count[protocol.StateSynced](s) == 1)
}

// Two nodes start together. A third address has not been tried, and a cluster may run there.
func TestTheOldestNewNodeProbesItsOtherContactsBeforeItBegins(t *testing.T) {
	s := newLoneStory(t)
	s.addPeer(1)
	s.receive(1, protocol.StateReplicas{Syncing: true})
	s.give(protocol.Searched{Done: true})
	s.expect("the node needs the entry of its peer", s.state.Common.IsSyncing())

	s.give(protocol.Searched{Open: contactsOf(3)})
	younger := recordsOf(1)
	younger.Records[0].Entry.Started = s.Self().Started + 1
	younger.Records[0].Entry.Incarnation = s.Self().Started + 1
	s.receive(1, younger)
	s.pass(500 * time.Millisecond)
	s.expect("it probes the address, and waits", len(s.dials(protocol.OwnerHeal)) == 1 && s.state.Common.IsSyncing())
	s.give(protocol.Searched{Done: true})
	s.expect("then it begins", count[protocol.StateSynced](s) == 1)
}

func TestANewNodeWaitsForAnOlderNewNode(t *testing.T) {
	s := newLoneStory(t)
	s.addPeer(1)
	s.receive(1, recordsOf(1))
	s.receive(1, protocol.StateReplicas{Syncing: true})
	s.give(protocol.Searched{Done: true})
	s.pass(500 * time.Millisecond)
	s.expect("it does not begin a cluster", s.state.Common.IsSyncing())
	s.receive(1, protocol.StateReplicas{Syncing: true})
	s.receive(1, protocol.StateReplicas{Syncing: true})
	s.out = nil
	s.receive(1, protocol.StateReplicas{Syncing: true})
	s.expect("it pauses before it asks again", count[protocol.StatePull](s) == 0)
}

func TestANewNodeNeedsAllEntriesBesidesTheMembers(t *testing.T) {
	s := newLoneStory(t)
	s.accept(1, protocol.LinkOverlay, infoOf(1))
	s.Step(s.now, protocol.Received{Link: 1, Msg: protocol.Join{Self: infoOf(1)}}) // the first ping gets no response
	s.receive(1, protocol.StateReplicas{More: true})
	s.expect("it requests no second list while the first is on its way", s.join.source == 0)
	s.receive(1, recordsOf(1))
	s.pass(500 * time.Millisecond)
	s.receive(1, recordsOf(1))
	s.expect("it has the members, and waits for the entries", s.join.members && s.state.Common.IsSyncing())
}
