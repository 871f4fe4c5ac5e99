package multicall

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestIntervalsOfEmptyReports(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1)
	start := s.now
	s.from(1, m)
	s.from(2, m)
	var at []time.Duration
	for s.now.Sub(start) < 1500*time.Millisecond {
		s.did()
		s.pass(time.Millisecond)
		for range outputs[protocol.Echo](s) {
			at = append(at, s.now.Sub(start).Round(time.Millisecond))
		}
	}
	ms := func(n ...time.Duration) (list []time.Duration) {
		for _, n := range n {
			list = append(list, n*time.Millisecond)
		}
		return list
	}
	// The first has the receipt. The next follow after 25, 50, 100 and 200 ms.
	if want := ms(2, 27, 77, 177, 377, 577, 777, 977, 1177, 1377); !slices.Equal(at, want) {
		t.Errorf("PART after %v, want %v", at, want)
	}
}

func TestManyResultsAreReportedAtOnce(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1)
	s.from(1, m)
	s.did()
	some := protocol.Echo{ID: m.ID, Round: 1, Spread: true}
	for i := range echo.FlushResults {
		some.Results = append(some.Results, protocol.NodeResult{Node: nodeID(10 + i), Result: reply("")})
	}
	s.from(2, some)
	s.want("Part>1")
	s.from(2, protocol.Echo{ID: m.ID, Round: 1, Results: []protocol.NodeResult{{Node: nodeID(3), Result: reply(string(make([]byte, echo.FlushBytes)))}}})
	s.want("Part>1")
	s.from(2, protocol.Echo{ID: m.ID, Round: 1, Results: []protocol.NodeResult{{Node: nodeID(4), Result: reply("x")}}})
	s.want("")
	s.pass(echo.Flush)
	s.want("Part>1")
}

// A result arrives shortly before an empty PART is due. It is sent instead, and the intervals begin with 25 ms again.
func TestResultsReplaceAnEmptyReport(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1)
	s.from(1, m)
	s.pass(76 * time.Millisecond)
	s.did()
	s.from(2, protocol.Echo{ID: m.ID, Round: 1, Results: []protocol.NodeResult{{Node: nodeID(4), Result: reply("x")}}})
	s.pass(25 * time.Millisecond)
	s.want("Part>1")
	s.pass(2 * time.Millisecond)
	s.want("Part>1")
}

func TestASilentChildIsReportedOnceEachTime(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1)
	s.from(1, m)
	s.from(2, protocol.CallAccepted{ID: m.ID, Round: 1})
	silences := func() (n int) {
		s.out = nil
		s.pass(400 * time.Millisecond)
		for _, e := range outputs[protocol.Echo](s) {
			for _, x := range e.PeerReports {
				if x.Kind == protocol.ReportSilent && x.Node == nodeID(2) && x.Received {
					n++
				}
			}
		}
		return n
	}
	if n := silences(); n != 1 {
		t.Fatalf("the first silence was told %d times", n)
	}
	s.from(2, protocol.Echo{ID: m.ID, Round: 1})
	if n := silences(); n != 1 {
		t.Fatalf("the second silence was told %d times", n)
	}
	told := 0
	for range 10 {
		s.from(2, results(m.ID, 1, false, 2))
		told += silences()
	}
	if told != 4-2 {
		t.Errorf("then it was told %d times more", told)
	}
}

func TestAnOrphanRepeatsItsResultsToTheCaller(t *testing.T) {
	s := newSingle(t, 6)
	s.linked(1, 2, 3)
	m := s.call(5, 1)
	s.from(1, m)
	s.from(3, m)
	s.from(2, protocol.Echo{ID: m.ID, Round: 1, Spread: true, Results: results(m.ID, 1, false, 2).Results,
		Receipts: []protocol.Receipt{{Node: nodeID(4), Parent: nodeID(2), Round: 1}}})
	s.pass(5 * time.Millisecond)
	s.want("CallAccepted>1 Call>2 Call>3 Dispatch Part>1")
	all := func(why string) {
		t.Helper()
		got := outputs[protocol.OrphanResults](s)
		if len(got) != 1 || len(got[0].Echo.Results) != 1 || len(got[0].Echo.Receipts) != 2 || got[0].Echo.Final {
			t.Fatalf("%s: it sent %+v, want one with all that it knows", why, got)
		}
		s.want("OrphanResults=>5")
	}
	s.down(1, 1)
	all("the parent's link broke")
	s.failed(5, protocol.OrphanResults{Echo: protocol.Echo{ID: m.ID, Round: 1}})
	s.want("") // not at once, because the connection would fail again
	s.pass(30 * time.Millisecond)
	all("the report was lost")
	s.down(s.pooled(5), 5)
	all("the caller's link broke")
}

func TestAnOrphanStopsIfTheCallerIsDown(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1)
	m := s.call(3, 1)
	s.from(1, m)
	s.down(1, 1)
	s.did()
	s.roster.Members[3] = &protocol.Member{Entry: s.roster.Members[3].Entry, Status: protocol.StatusDown}
	s.failed(3, protocol.OrphanResults{Echo: protocol.Echo{ID: m.ID, Round: 1}})
	s.want("CancelDispatch")
}
