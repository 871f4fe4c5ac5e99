package overlay

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func changesOf(kind protocol.ChangeKind, from, to int) (changes []protocol.MemberChange) {
	for i := from; i < to; i++ {
		entry := &protocol.Entry{ID: peer.ID{1, byte(i >> 8), byte(i)}, Name: fmt.Sprint("m", i)}
		changes = append(changes, protocol.MemberChange{Kind: kind, Member: &protocol.Member{Entry: entry}})
	}
	return changes
}

func TestOnlyALongFirstListIsLoggedAsOneLine(t *testing.T) {
	const (
		infoUp  = `level=INFO msg="member changed" change=up`
		debugUp = `level=DEBUG msg="member changed" change=up`
		suspect = `level=INFO msg="member changed" change=suspect`
	)
	for _, tt := range []struct{ members, info, debug, summaries int }{
		{members: firstListMax, info: firstListMax},
		{members: firstListMax + 1, debug: firstListMax + 1, summaries: 1},
		{members: 1000, debug: 1000, summaries: 1},
	} {
		var text bytes.Buffer
		expect := func(line string, want int) {
			t.Helper()
			if got := strings.Count(text.String(), line); got != want {
				t.Errorf("%d members: %d lines with %s, want %d", tt.members, got, line, want)
			}
		}
		self := changesOf(protocol.ChangeUp, 0, 1)
		handler := slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelDebug})
		l := memberLog{log: slog.New(handler), self: self[0].Member.Entry.ID}
		l.add(protocol.MembersChanged{Changes: self})
		expect(infoUp, 1) // also if the node stays alone

		text.Reset()
		half := tt.members / 2
		l.add(protocol.MembersChanged{Changes: changesOf(protocol.ChangeUp, 1, half)})
		l.add(protocol.MembersChanged{Changes: changesOf(protocol.ChangeSuspect, 1, 2)})
		if len(l.waiting) > firstListMax {
			t.Errorf("%d lines wait", len(l.waiting))
		}
		l.add(protocol.MembersChanged{Changes: changesOf(protocol.ChangeUp, half, tt.members+1), IsSynced: true})
		expect(infoUp, tt.info)
		expect(debugUp, tt.debug)
		expect(suspect, 1)
		expect(fmt.Sprintf(`level=INFO msg="member list received" members=%d`, tt.members), tt.summaries)

		text.Reset()
		l.add(protocol.MembersChanged{Changes: changesOf(protocol.ChangeUp, 2000, 2200), IsSynced: true})
		l.add(protocol.MembersChanged{Changes: changesOf(protocol.ChangeUpdated, 1, 2), IsSynced: true})
		expect(infoUp, 200)
		expect("\n", 200)
	}
}
