package recovery

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

func TestTheStatusOfAMarkFollowsItsInstance(t *testing.T) {
	willReturn := is("b", left, returning)
	sampledOut := podOf("b")
	sampledOut.Listed = false
	vary(t, func(s *solo, event story) Status {
		seq(misses("b"), event, steps)(s)
		return s.mark("b").status
	}, map[Status]stories{
		Reachable: {
			"its pod drains as it terminates": is("b", draining, terminating),
			"it runs without its pod":         lists(withdrawn(podOf("b"))),
		},
		Away: {
			"it is suspect":                 is("b", suspect),
			"it is unconfirmed":             is("b", unconfirmed),
			"it drains":                     is("b", draining),
			"it is down for long":           seq(is("b", down), passes(time.Hour)),
			"only a sample lacks its pod":   seq(is("b", down), lists(sampledOut)),
			"it has left, but is listed":    seq(is("b", left), lists(address("b"))),
			"it has announced its return":   seq(willReturn, passes(removedAfter)),
			"it executes no marks":          seq(noExecutor, is("b", left)),
			"it is down among pods":         seq(is("b", down), lists(podOf("a"))),
			"this node no longer sees pods": seq(lists(podOf("b")), misses("b"), is("b", down), lists()),
		},
		Unserved: {"it lacks the flush": is("b", serving("purge"))},
		Removed: {
			"it has left":              is("b", left),
			"it has not returned":      seq(willReturn, passes(removedAfter+time.Second)),
			"its address is withdrawn": seq(is("b", down), lists(withdrawn(address("b")))),
			"it has lost its methods":  is("b", idle),
		},
		deleted: {"its pod is withdrawn": seq(is("b", down), lists(withdrawn(podOf("b"))))},
	})
}

func TestAMarkIsANoteOnlyWhileItsInstanceStartsOrEnds(t *testing.T) {
	starting := lists(podIn("b", instances.Starting))
	second := passes(time.Second)
	restarted := seq(is("b", left), second, restarts("b"))
	joins := seq(forgotten("b"), second, is("b"))
	vary(t, func(s *solo, event story) bool {
		seq(event, misses("b"))(s)
		return s.shown().IsNote
	}, map[bool]stories{
		true: {
			"its pod terminates":              lists(podIn("b", instances.Terminating)),
			"its sidecar says so":             is("b", terminating),
			"its pod has just become ready":   seq(starting, misses("b"), steps, lists(podOf("b")), second),
			"it started after the first call": seq(calls(toB), restarted, second, lists(address("b"))),
			"it started after another's call": seq(stored(flushOf("b", "c")), restarted),
			"its predecessor was draining":    seq(calls(), is("b", draining, down), second, restarts("b")),
		},
		false: {
			"its starting pod lacks the flush": seq(starting, is("b", serving("purge"))),
			"its pod has been ready for long": seq(
				starting, misses("b"), steps, lists(podOf("b")), passes(firstTurnTime)),
			"it started before the first call": joins,
			"it started a minute ago":          seq(calls(), restarted, passes(startTime)),
			"it went down after its start":     seq(calls(), joins, is("b", down)),
			"this node has made no call yet": seq(joins, func(s *solo) {
				s.m.Refused(s.now, "purge", "", &instances.Selector{}, s.table())
			}, steps, recovered("c")),
		},
	})
}

func TestOnlyACompleteListDropsARemovedInstance(t *testing.T) {
	vary(t, func(s *solo, event story) bool {
		seq(misses("b"), lists(address("a")), event)(s)
		return s.shown().IsDropped
	}, map[bool]stories{
		true: {"it has left": is("b", left)},
		false: {
			"it is down":                is("b", down),
			"it only lacks its methods": is("b", idle),
			"the list is empty":         seq(is("b", left), lists()),
			"its source fails":          seq(is("b", left), func(s *solo) { s.list.Failing = "dns" }),
		},
	})
}

func TestTheMarkOfAnAddressFindsItsMember(t *testing.T) {
	atX := func(m *protocol.Member) { m.Entry.Addrs = []string{"x:1"} }
	named := flushOf("pod:0", "a")
	named.Address = "b:1"
	byAddress := stored(flushOf("x:1", "a"))
	vary(t, func(s *solo, event story) bool { return marks("b")(s, seq(event, steps)) }, map[bool]stories{
		true: {
			"the mark has another name":   stored(named),
			"ended members had it before": seq(is("A", atX, left), is("b", atX), is("c", atX, left), byAddress),
			"its member has ended":        seq(is("b", atX, down), byAddress),
			"only the record has it": seq(
				lists(instances.Record{Key: "b", Addrs: []string{"b:1", "x:1"}, Listed: true}), byAddress),
			"it is a host name": seq(lists(address("b")), byAddress, func(s *solo) {
				s.list.Hosts = []instances.Host{{Name: "x:1", Keys: []string{"b"}}}
			}),
		},
		false: {"no member has it": byAddress},
	})
}

func TestAnInstanceThatVanishesDuringACallIsNotMarked(t *testing.T) {
	s := newSolo(t)
	s.discover(address("d"))
	c := s.call(Result{Name: "b"}, Result{Name: "d:1"}).having(unkept)
	seq(forgotten("b"), lists())(s)
	s.end(c)
	s.want("marks", len(s.m.marks), 0)
}
