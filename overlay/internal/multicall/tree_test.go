package multicall

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Other nodes can get the floods in the other order. A mix of two trees would cut nodes off.
func TestOfConcurrentFloodsTheNewerOneLeavesItsTree(t *testing.T) {
	s := newSingle(t, 6)
	s.linked(1, 2, 3)
	isConcurrent := func(m *protocol.Call) { m.Oldest = 1 }
	older := s.call(5, 1, isConcurrent)
	newer := s.call(5, 2, isConcurrent)
	s.from(1, newer)
	s.from(1, older)
	s.from(2, protocol.CallDuplicate{ID: newer.ID, Round: echo.Forwarded})
	s.from(3, protocol.CallDuplicate{ID: older.ID, Round: echo.Forwarded})
	s.did()
	s.from(1, s.call(5, 3, func(m *protocol.Call) { m.Round = echo.Tree }))
	s.want("Call>3 Dispatch")
}

// A direct request to each node behind the hole would cost a handshake, and fail behind a firewall.
func TestACallIsFloodedIfItsTreeHasAHole(t *testing.T) {
	s := newSingle(t, 6)
	s.linked(1)
	callAll(s)
	s.did()
	id := callAll(s)
	s.want("Call>1")
	s.from(1, results(id, echo.Tree, true, 1))
	s.want("replied/yes Call>1")
}

// afterFlood returns a caller with one neighbor, whose last flood has left a tree.
func afterFlood(t *testing.T, members int) *single {
	s := newSingle(t, members, func(cfg *Config) { cfg.Caller.DirectMax = 0 })
	s.linked(1)
	callAll(s)
	s.cancelLast()
	s.did()
	return s
}

// stalledTree returns a call on the tree. Node 1 replies, and reports that node 2 is silent.
func stalledTree(s *single) protocol.CallID {
	id := callAll(s, includingSelf)
	part := results(id, echo.Tree, false, 1)
	part.Spread = false
	part.PeerReports = []protocol.PeerReport{{Witness: nodeID(1), Node: nodeID(2), Kind: protocol.ReportSilent}}
	s.from(1, part)
	s.did()
	return id
}

// A flood would cost every node of the cluster six messages.
func TestAFewTargetsOnAStalledTreeAreAskedDirectly(t *testing.T) {
	s := afterFlood(t, 4)
	id := stalledTree(s)
	s.pass(100 * time.Millisecond)
	s.want("Ask=>2 Ask=>3")

	s.on(s.pooled(2), 2, protocol.Answer{ID: id, Node: nodeID(2)})
	s.on(s.pooled(3), 3, answer(id, 3))
	s.pass(time.Second)
	s.from(1, protocol.Echo{ID: id, Round: echo.Tree, Final: true})
	s.want("replied/yes")
}

func TestAStalledTreeIsFloodedIfDirectRequestsDoNotHelp(t *testing.T) {
	s := afterFlood(t, 4)
	id := stalledTree(s)
	for range 13 {
		s.pass(50 * time.Millisecond)
		s.from(1, protocol.Echo{ID: id, Round: echo.Tree})
	}
	s.expect("a new round begins", latest[protocol.Call](s).Round == echo.Repair)
	s.want("Ask=>2 Ask=>3 Call>1")
}

func TestManyTargetsOnAStalledTreeGetAFloodExceptInAnOverload(t *testing.T) {
	s := afterFlood(t, 11)
	stalledTree(s)
	s.pass(100 * time.Millisecond)
	s.want("Call>1")

	s = afterFlood(t, 11)
	s.calls.SetLevel(strained)
	stalledTree(s)
	s.pass(500 * time.Millisecond)
	s.expect("they are asked directly", number[protocol.Ask](s) == 9 && number[protocol.Call](s) == 0)
}

func TestABrokenTreeIsFloodedWithoutWaitingForOrphans(t *testing.T) {
	s := afterFlood(t, 4)
	last := results(callAll(s), echo.Tree, true, 1)
	last.PeerReports = []protocol.PeerReport{reset(1, 2)}
	s.from(1, last)
	s.want("Call>1 replied/yes Call>1")
}

func TestShortAndLargeCallsDoNotFollowTheTree(t *testing.T) {
	for _, change := range []func(*protocol.StartCall){within(time.Second - 1), carrying(echo.InlineRequest + 1)} {
		s := afterFlood(t, 4)
		callAll(s, change)
		s.expect("it floods", latest[protocol.Call](s).Round == echo.Forwarded)
	}
}

func TestACallDoesNotFollowATreeThatItCannotRelyOn(t *testing.T) {
	for situation, happen := range map[string]func(*single){
		"a member went down": func(s *single) { s.ends(3, protocol.StatusDown) },
		"the tree is old":    func(s *single) { s.pass(5 * time.Minute) },
		"a flood has missed a target": func(s *single) {
			s.from(1, results(callAll(s, within(time.Second/2)), echo.Forwarded, true, 1))
		},
		"a distant neighbor leaves no time for a flood": func(s *single) {
			s.calls.LinkUp(s.now, 2)
			s.calls.NeighborUp(2, nodeID(2))
			s.calls.Timing(s.now, 2, 400*time.Millisecond, 0)
		},
	} {
		s := afterFlood(t, 4)
		happen(s)
		callAll(s)
		s.expect("it floods if "+situation, latest[protocol.Call](s).Round == echo.Forwarded)
	}
}

func inRound(round uint8) func(*protocol.Call) { return func(m *protocol.Call) { m.Round = round } }

func TestARelayKeepsATreeUntilTheNextSmallFloodOrTheEndOfItsCaller(t *testing.T) {
	for name, c := range map[string]struct {
		happen func(*single)
		want   string
	}{
		"a large flood": {func(s *single) {
			s.from(1, s.call(1, 6, announcing(large), func(m *protocol.Call) { m.Excluded = []peer.ID{nodeID(0)} }))
			s.wantOnly("Call>", "Call>2")
		}, ""},
		"a small flood": {func(s *single) { s.from(1, s.call(1, 6)) }, "Call>2"},
		"a much later flood with a lower number": {func(s *single) {
			s.pass(time.Minute)
			s.from(1, s.call(1, 4))
		}, "Call>2"},
		"the end of the caller": {func(s *single) { s.ends(1, protocol.StatusDown) }, "Call>2"},
		"too many callers": {func(s *single) {
			for i := range 4096 {
				s.from(1, s.call(1, 1, func(m *protocol.Call) { m.ID.Caller = nodeID(10 + i) }))
				s.out = nil
			}
		}, "Call>2"},
	} {
		t.Run(name, func(t *testing.T) {
			s := linkedSingle(t, 3, 1, 2)
			s.from(1, s.call(1, 5))
			s.from(2, s.call(1, 5))
			s.did()
			c.happen(s)
			s.did()

			s.from(1, s.call(1, 7, inRound(echo.Tree)))
			s.wantOnly("Call", c.want)
		})
	}
}

// announcing makes a call one whose payload must be fetched.
func announcing(bytes uint32) func(*protocol.Call) { return func(m *protocol.Call) { m.Size = bytes } }
