package health

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestOnlyAFreshReadingBlamesAClock(t *testing.T) {
	member := &protocol.Member{Entry: &protocol.Entry{Addrs: []string{"10.0.0.2:1"}}, Status: protocol.StatusAlive}
	roster := &protocol.Roster{Members: []*protocol.Member{member}}
	for _, c := range []struct {
		ahead, age      time.Duration
		usable, renewed int
	}{
		{0, time.Hour, 1, 0}, {time.Hour, 0, 1, 0}, {time.Hour, clockRenewAfter, 1, 1}, {-time.Minute, time.Minute, 0, 1},
	} {
		usable, renew := sortClocks([]overlay.Clock{{Ahead: c.ahead, Age: c.age}}, roster)
		if len(usable) != c.usable || len(renew) != c.renewed {
			t.Errorf("%+v: got %v and %v", c, usable, renew)
		}
	}
}

func TestListeningOnANameThatMeansLoopbackGetsANote(t *testing.T) {
	for _, c := range []struct {
		listen, bound, contact string
		notes                  int
	}{
		{"n1:1", "127.0.1.1:1", "203.0.113.77:1", 1},
		{"n1:1", "127.0.1.1:1", "127.0.0.1:2", 0},
		{"n1:1", "10.0.0.1:1", "203.0.113.77:1", 0},
		{"127.0.0.1:1", "127.0.0.1:1", "203.0.113.77:1", 0},
	} {
		got := loopbackNote(c.listen, c.bound, []Contact{{addrs: []string{c.contact}}})
		if len(got) != c.notes || (c.notes > 0 && !got[0].OK) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
