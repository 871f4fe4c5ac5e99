package overlay

import (
	"context"
	"log/slog"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// firstListMax is the number of other members above which the first member list is logged as one line. Otherwise a
// deployment of n nodes would log n² lines about members that have not changed.
const firstListMax = 100

// memberLog logs the changes of the member list. The first list arrives in parts, so its lines wait until it is
// complete or too long.
type memberLog struct {
	log  *slog.Logger
	self peer.ID

	hasList bool // the first list is complete
	listed  int  // its members, without this node
	waiting []protocol.MemberChange
}

func (l *memberLog) add(report protocol.MembersChanged) {
	for _, c := range report.Changes {
		switch {
		case c.Kind == protocol.ChangeUpdated:
		case l.hasList || c.Member.Entry.ID == l.self:
			l.write(slog.LevelInfo, c)
		default:
			l.waiting = append(l.waiting, c)
			if c.Kind == protocol.ChangeUp {
				l.listed++
			}
		}
	}
	if report.IsSynced {
		l.endFirstList()
	} else if l.listed > firstListMax {
		l.writeWaiting()
	}
}

// endFirstList logs the rest of the first list. Only its first call has an effect.
func (l *memberLog) endFirstList() {
	if l.hasList {
		return
	}
	l.hasList = true
	l.writeWaiting()
	if l.listed > firstListMax {
		l.log.Info("member list received", "members", l.listed)
	}
}

func (l *memberLog) writeWaiting() {
	for _, c := range l.waiting {
		if c.Kind == protocol.ChangeUp && l.listed > firstListMax {
			l.write(slog.LevelDebug, c)
		} else {
			l.write(slog.LevelInfo, c)
		}
	}
	l.waiting = nil
}

func (l *memberLog) write(level slog.Level, c protocol.MemberChange) {
	args := []any{"change", c.Kind.String(), "peer", c.Member.Entry.Name, "id", c.Member.Entry.ID.String()}
	if c.Member.Why != "" {
		args = append(args, "why", c.Member.Why)
	}
	l.log.Log(context.Background(), level, "member changed", args...)
}
