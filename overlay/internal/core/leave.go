package core

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// leaving is the progress of a node that leaves.
type leaving struct {
	stage leaveStage
	at    time.Time // the end of the stage
	last  time.Time // the end of the attempts to hand over the member list

	unconfirmed protocol.Unconfirmed
}

type leaveStage uint8

const (
	leaveNot       leaveStage = iota
	leaveDraining             // runs no new requests, and waits for the handlers of its applications, which can still call other nodes
	leaveFinishing            // starts no new calls and broadcasts, and waits for the open calls of its applications, and for the hand-over of the entries
	leavePublished            // has published that it leaves
	leaveClosing              // closes its links
	leaveGone
)

// leaveWait is the time for which a leaving node waits after publishing that it leaves, and again after closing its links.
const leaveWait = 200 * time.Millisecond

// handOverMax is the time after which a node leaves although no member that stays has confirmed its member list.
const handOverMax = 3 * time.Second

// finishMin is the time that remains for the hand-over of the entries if running calls have used up Config.Drain.
const finishMin = time.Second

func (c *Core) startLeaving(now time.Time, waited time.Duration) {
	if c.leave.stage != leaveNot {
		return
	}
	c.calls.Leave()
	c.state.ReleaseLanes(now, &c.inner) // the last writes
	c.state.StartHandOver(now, &c.inner)
	rest := max(c.cfg.Drain-waited, min(c.cfg.Drain, finishMin))
	c.leave = leaving{stage: leaveDraining, at: now.Add(rest)}
	c.progressLeave(now)
}

// refuse rejects new calls and broadcasts of the local applications. Other nodes might not receive them any more.
func refuse(in protocol.Input, out *protocol.Out) bool {
	switch in := in.(type) {
	case protocol.StartCall:
		out.Add(protocol.CallRefused{Ref: in.Ref, Why: protocol.WhyLeaving})
	case protocol.Publish:
		out.Add(protocol.Published{Ref: in.Ref, Err: protocol.WhyLeaving})
	default:
		return false
	}
	return true
}

// progressLeave starts the next stage if this one is complete or its time is over.
func (c *Core) progressLeave(now time.Time) {
	due := deadline.Due(now, c.leave.at)
	switch {
	case c.leave.stage == leaveDraining && (due || c.running <= 0):
		c.leave.stage = leaveFinishing
		c.progressLeave(now)
	case c.leave.stage == leaveFinishing && (due || c.calls.Stats().Caller.Open == 0 && !c.state.IsHandingOver()):
		c.leave.unconfirmed = c.state.EndHandOver(now, &c.inner)
		c.dir.Leave(now, &c.inner)
		c.dir.HandOver(&c.inner)
		c.leave.stage, c.leave.at, c.leave.last = leavePublished, now.Add(leaveWait), now.Add(handOverMax)
	case c.leave.stage == leavePublished && due:
		c.dir.HandOver(&c.inner) // again, because this node has received records of others that leave
		if !c.dir.HandedOver() && now.Before(c.leave.last) {
			c.leave.at = now.Add(leaveWait)
			return
		}
		c.views.Leave(now, &c.inner)
		c.leave.stage, c.leave.at = leaveClosing, now.Add(leaveWait)
	case c.leave.stage == leaveClosing && due:
		c.inner.Add(protocol.Gone{Unconfirmed: c.leave.unconfirmed})
		c.leave = leaving{stage: leaveGone}
	}
}
