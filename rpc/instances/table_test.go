package instances

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestWhichProcessStandsForAName(t *testing.T) {
	chosen := func(processes ...*protocol.Member) byte {
		return tableWith(nil, processes...).Named("b").Member.Entry.ID[0]
	}

	expect(t, "a target, even if it is older", chosen(alive(2, "b"), stopped(3, "b")), 2)
	expect(t, "otherwise the newest", chosen(stopped(2, "b"), stopped(3, "b")), 3)
}

func TestOnlyTheRouteOfALivingMemberSetsTheDefaultRule(t *testing.T) {
	rule := func(m *protocol.Member) Require { return tableWith(nil, m).DefaultRequire("m") }

	expect(t, "living", rule(inGroup(ServingGroup+"m", alive(2, "b"))), RequireServing)
	expect(t, "stopped", rule(inGroup(ServingGroup+"m", stopped(2, "b"))), RequireMembers)
	expect(t, "an application's group", rule(inGroup("m", alive(2, "b"))), RequireMembers)
}

func TestWhichInstanceARecordDescribes(t *testing.T) {
	newPod := with(pod(2, "p", Serving), func(r *Record) { r.Since = now })
	reached := with(newPod, func(r *Record) { r.Reached = peer.ID{3} })
	in := func(namespace string, n int) Record {
		return with(pod(n, "p", Serving), func(r *Record) { r.Namespace = namespace })
	}
	onIPv6 := with(newPod, func(r *Record) { r.Addrs = []string{"[fd00::2]:7827"} })
	for situation, c := range map[string]struct {
		list   records
		others members
		want   string
	}{
		"the name has moved on":           {records{address(2)}, members{stopped(2, "b"), alive(3, "b")}, addr(2) + "! a b"},
		"a pod has another IP version":    {records{onIPv6}, nil, "a p!"},
		"it is a second address":          {records{with(address(2), func(r *Record) { r.Second = true })}, nil, "a"},
		"it is no longer listed":          {records{notListed(address(2))}, nil, "a"},
		"a living member has its address": {records{newPod}, members{alive(2, "b")}, "a b"},
		"one ended while it was listed":   {records{pod(2, "p", Serving)}, members{stopped(2, "b")}, "a b!"},
		"one responded, but ended before": {records{reached}, members{stopped(3, "b")}, "a b p!"},
		"a forgotten one responded":       {records{reached}, nil, "a p!"},
		"two pods share an address":       {records{newPod, pod(2, "q", Serving)}, nil, "a p! q!"},
		"two namespaces have the name":    {records{in("x", 2), in("y", 3)}, nil, "a p! p.y!"},
		"a pod has two records":           {records{in("x", 2), in("x", 3)}, nil, "a p!"},
	} {
		expect(t, situation, namesOf(tableWith(c.list, c.others...).all), c.want)
	}
}

func TestThePresentRecordOfAnInstanceDescribesItBest(t *testing.T) {
	starting := pod(3, "b", Starting)
	for _, worse := range (records{
		notListed(pod(2, "b", Serving)), notListed(pod(2, "b", Starting)), pod(2, "b", Terminating), address(2),
	}) {
		got := tableWith(records{worse, starting}, alive(2, "b")).Named("b").Record
		expect(t, fmt.Sprintf("beside %+v", worse), got.Key, starting.Key)
	}

	moved := listOfHosts("b=10.0.0.9", true)
	moved.Records = slices.Insert(moved.Records, 0, notListed(address(2)))
	expect(t, "a host name that has moved", tableOfHosts(moved, alive(2, "b")).Named("b").Record.Key, addr(9))

	second := with(address(9), func(r *Record) { r.Reached = peer.ID{2} })
	replaced := tableWith(records{notListed(address(2)), second}, alive(2, "b"))
	expect(t, "a second address that has replaced the first", replaced.Named("b").Record.Key, second.Key)
}

// This node has started too late to see the list drop the address of b.
func TestACurrentListWithAllLivingMembersShowsThatACrashedOneWasWithdrawn(t *testing.T) {
	for situation, c := range map[string]struct {
		others                  members
		listAge                 time.Duration
		isWithdrawn, needsNewer bool
	}{
		"it has them":                {members{dead(2, "b")}, 0, true, false},
		"it lacks one":               {members{dead(2, "b"), alive(3, "c")}, 0, false, false},
		"it is older than the crash": {members{dead(2, "b"), stopped(3, "c"), stopped(4, "d")}, time.Hour, false, true},
		"b has left":                 {members{stopped(2, "b")}, 0, false, false},
	} {
		roster := &protocol.Roster{Self: peer.ID{9}, Members: slices.Concat(c.others, members{alive(9, "a")})}
		table := Compare(now, roster, &List{Records: records{address(9)}, At: ago(c.listAge)}, NoRoll)

		expect(t, situation+", withdrawn", table.Named("b").source() == withdrawn, c.isWithdrawn)
		expect(t, situation+", needs a newer list", table.NeedsNewerList, c.needsNewer)
	}
}

func TestAnInstanceHasEndedIfAnotherOneHasItsListedAddress(t *testing.T) {
	state := func(b *protocol.Member, list ...Record) State {
		return tableWith(list, b, advertising(alive(3, "c"), addr(2))).Named("b").State(now)
	}

	expect(t, "it is down", state(dead(2, "b"), address(2)), Terminating)
	expect(t, "it lives", state(alive(2, "b"), address(2)), Serving)
	expect(t, "several machines may use the address", state(dead(2, "b"), address(1)), Serving)
}

func TestAnInstanceThatTheListHasDroppedIsNeitherListedNorMissing(t *testing.T) {
	r := address(2)
	before, after := tableWith(records{r}), tableWith(records{notListed(r)}, dead(2, "b"))

	expect(t, "its record is gone", tableWith(nil).Current(before.Named(addr(2))).IsListed(), false)
	expect(t, "its record is kept", after.Lists(&r), false)
	expect(t, "the table is complete", after.IsComplete(), true)
}

func TestTheListKnowsTheAddressOnlyOfAnInstanceWithoutASidecar(t *testing.T) {
	list := records{pod(9, "b", Serving)}

	expect(t, "living", tableWith(list, alive(2, "b")).Named("b").Address(), addr(2))
	expect(t, "down", tableWith(list, dead(2, "b")).Named("b").Address(), addr(9))
	expect(t, "unknown", tableWith(nil, advertising(dead(2, "b"))).Named("b").Address(), "")
}
