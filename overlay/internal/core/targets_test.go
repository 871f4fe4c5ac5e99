package core

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func newHealer() *heal { return newHealers(1, 1).heals[0] }

func TestBeaconsTargetsAndProbesAreBounded(t *testing.T) {
	h := newHealer()
	for i := range targetsMax + 1 {
		h.Beacon(h.start, peer.ID{9, byte(i)})
		h.contacts = append(h.contacts, protocol.Contact{Addrs: []string{fmt.Sprint("host:", i)}})
	}
	h.updateTargets(h.start, &protocol.Roster{})
	h.probeTargets(h.start.Add(probeSlowest), &protocol.Out{})
	got := [...]int{h.beacons.Len(), len(h.targets), len(h.probes)}
	if want := [...]int{beaconsMax, targetsMax, probesMax}; got != want {
		t.Errorf("the node has %v beacons, targets and probes, want %v", got, want)
	}
}

// A contact is a load balancer, which leads to a node of the own component or to one that knows none yet.
func TestAnAddressOfTheOwnComponentIsProbedLessOften(t *testing.T) {
	for component, want := range map[peer.ID]time.Duration{{1}: 2 * probeEvery, {}: probeEvery, {2}: probeEvery} {
		h := newHealer()
		reach(t, h, component)
		if got := h.targets[0].wait; got != want {
			t.Errorf("with the component %v, the next probe follows after %v, want %v", component.Short(), got, want)
		}
	}
}

func TestANodeThatKnowsNoComponentOpensNoBridge(t *testing.T) {
	if wants := newHealer().Pong(9, infoOf(1), peer.ID{2}, &protocol.Out{}); !wants.Bridge.ID.IsZero() {
		t.Error("the node opens a bridge before its first beacon")
	}
}

// Few nodes of a large cluster probe a member that has long been down, so each of them must open a bridge.
func TestARareProbeOpensABridgeMoreLikely(t *testing.T) {
	h := newHealer()
	h.Beacon(h.start, h.self)
	h.size = 400
	h.targets = []target{{key: "x:1", wait: probeSlowest}}
	h.probes = []probe{{key: "x:1", link: 9}}
	if wants := h.Pong(9, infoOf(1), peer.ID{2}, &protocol.Out{}); wants.Bridge.ID.IsZero() {
		t.Error("the node opens no bridge")
	}
}

func TestTargetsFollowTheMemberListAfterItsPause(t *testing.T) {
	h := newHealer()
	first := h.start.Add(time.Second)
	h.Wake(first, &protocol.Roster{Revision: 1}, &protocol.Out{})
	roster := &protocol.Roster{Revision: 2, Pause: 5 * time.Second}
	roster.Members = append(roster.Members, member(1, protocol.StatusDown))
	for want, after := range []time.Duration{time.Second, roster.LongPause()} {
		h.Wake(first.Add(after), roster, &protocol.Out{})
		if len(h.targets) != want {
			t.Errorf("after %v, the node has %d targets, want %d", after, len(h.targets), want)
		}
	}
}

func TestOnlyALowerNameAndARecentReturnReplaceALink(t *testing.T) {
	h := newHealer()
	h.Beacon(h.start, peer.ID{5})
	h.Beacon(h.start.Add(beaconFor), peer.ID{6})
	if !h.swapAt.IsZero() {
		t.Error("a higher name plans a swap")
	}
	early, gone := member(1, protocol.StatusAlive), member(2, protocol.StatusDown)
	early.Since = h.start.Add(-ReturnedFor)
	gone.Since = h.start
	for _, m := range []*protocol.Member{early, gone} {
		m.Entry.Incarnation++
		if !h.returned(h.start, &protocol.Roster{Members: []*protocol.Member{m}}).ID.IsZero() {
			t.Errorf("%s counts as returned", m.Entry.Name)
		}
	}
}

func TestAnAddressOfTheNodeItselfStaysSlowWhenContactsChange(t *testing.T) {
	h, roster := newHealer(), &protocol.Roster{}
	h.Contacts(contactsOf(1))
	if got := countProbes(h, roster, 5*time.Minute, protocol.DialSelf)[infoOf(1).Addrs[0]]; got < 2 || got > 6 {
		t.Fatalf("the address is probed %d times in five minutes, want 2 to 6", got)
	}
	planned := h.targets[0].next
	h.Contacts(contactsOf(1, 2))
	h.updateTargets(h.tickAt, roster)
	if !h.targets[0].next.Equal(planned) {
		t.Error("new contacts have moved the next probe")
	}
}

// A new contact is usually a node that is about to join.
func TestANewContactIsNotProbedAtOnce(t *testing.T) {
	h := newHealer()
	h.Contacts(contactsOf(1))
	if got := countProbes(h, &protocol.Roster{}, probeEvery/2, protocol.DialRefused); len(got) > 0 {
		t.Errorf("the node has probed %v, want nothing yet", got)
	}
}
