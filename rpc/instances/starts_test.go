package instances

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestTheStartOfAMemberIsForgottenWhenItEnds(t *testing.T) {
	for _, end := range []protocol.MemberChange{{Kind: protocol.ChangeDown}, {Kind: protocol.ChangeLeft}} {
		end.Member = alive(2, "b")
		starts := &Starts{}

		starts.Note(now, []protocol.MemberChange{{Kind: protocol.ChangeUpdated, Member: end.Member}, end})

		expect(t, "entries after "+end.Kind.String(), len(starts.byID), 0)
	}
}

func TestAReadyPodThatIsDrainedIsNotAwaitedAsStarting(t *testing.T) {
	for _, isDrained := range []bool{false, true} {
		m := joined(0, alive(2, "b"))
		m.Entry.Draining = isDrained
		table := tableWith(records{pod(2, "b", Serving)}, m)

		expect(t, "starting", table.HasStarting(now, &Starts{}, &Selector{}, time.Second), !isDrained)
	}
}
