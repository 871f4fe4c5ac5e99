package local

import (
	"slices"
	"strconv"
	"strings"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// checkFrame compares a frame that an application received with what happened.
func (w *sessionsModel) checkFrame(p *modelApp, f *starlingv1.ServerFrame) {
	switch f := f.GetFrame().(type) {
	case *starlingv1.ServerFrame_Registered:
		if f.Registered.GetFailure() != nil && !p.wasPaused && !p.askedTooMuch { // its session may have ended
			w.rt.Fatalf("Register failed: %v", f.Registered)
		}
	case *starlingv1.ServerFrame_Request:
		w.checkRequest(p, f.Request)
	case *starlingv1.ServerFrame_Event:
		w.checkEvent(p, f.Event)
	case *starlingv1.ServerFrame_Done:
		w.checkDone(p, f.Done)
	case *starlingv1.ServerFrame_Cancel, *starlingv1.ServerFrame_Goodbye:
	default:
		w.rt.Fatalf("application %d received %v", p.number, f)
	}
}

// checkRequest checks that a request reaches one application, which has served the method and can handle it, and that its caller did not
// get the result that it was not executed.
func (w *sessionsModel) checkRequest(p *modelApp, r *starlingv1.Request) {
	c := w.calls[strings.TrimSpace(string(r.GetPayload().GetData()))]
	switch {
	case c == nil:
		w.rt.Fatalf("M5: application %d received a request that does not exist: %v", p.number, r)
	case c.handler != nil:
		w.rt.Fatalf("M4: applications %d and %d received %s", c.handler.number, p.number, c.text)
	case c.ended && c.executed == "no":
		w.rt.Fatalf("M3: an application received %s after its caller got executed = no", c.text)
	case !p.served[c.method] || r.GetMethod() != c.method:
		w.rt.Fatalf("S4: application %d received a request for %s, which it never served", p.number, r.GetMethod())
	}
	c.handler, p.handling[r.GetId()], p.lastRequest = p, c, max(p.lastRequest, r.GetId())
	if len(p.handling) > p.credit {
		w.rt.Fatalf("S2: application %d received %d requests; it handles %d", p.number, len(p.handling), p.credit)
	}
}

// checkEvent checks that messages arrive in order, and that gaps report the missing ones.
func (w *sessionsModel) checkEvent(p *modelApp, e *starlingv1.Event) {
	if e.GetGap() > 0 {
		p.received += int(e.GetGap())
		return
	}
	text := e.GetPayload().GetData()
	n, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || n <= p.lastMessage || n <= p.firstMessage {
		w.rt.Fatalf("M10: application %d received %q after message %d", p.number, text, p.lastMessage)
	}
	p.received++ // the gap for missing messages may arrive later
	p.lastMessage = n
	p.send(creditFrame(len(text)))
}

// checkDone checks that each call ends once and has one result for each target.
func (w *sessionsModel) checkDone(p *modelApp, d *starlingv1.CallDone) {
	c := p.calls[d.GetId()]
	if c == nil {
		w.rt.Fatalf("M1: a call of application %d ended twice, or does not exist: %v", p.number, d)
	}
	open := len(p.calls)
	delete(p.calls, d.GetId())
	c.ended = true
	if reason := d.GetFailure().GetReason(); reason != "" {
		switch {
		case reason == "TOO_MANY_CALLS" && open > modelCalls:
		case reason == "TOO_SLOW" && (p.wasPaused || p.askedTooMuch): // its session has ended
		default:
			w.rt.Fatalf("%s of application %d was refused: %v", c.text, p.number, d.GetFailure())
		}
		c.executed = "no"
		return
	}
	verdicts := d.GetMulticall().GetVerdicts()
	if c.targets != allNodes {
		verdicts = []*starlingv1.NodeVerdict{d.GetCall().GetVerdict()}
	}
	names := ""
	for _, v := range verdicts {
		names += v.GetName()
		switch v.GetName() {
		case "a":
			c.executed = v.GetExecuted()
			if wrong := w.checkResult(c, v); wrong != "" {
				w.rt.Fatalf("%s: the result of %+v is %v", wrong, c, v)
			}
		case "b":
			if text := strings.TrimSpace(string(v.GetPayload().GetData())); text != c.text {
				w.rt.Fatalf("M5: b replied %q to %s", text, c.text)
			}
		case "c":
			if k := v.GetVerdict(); k != "unreachable" && (k != "abandoned" || !c.canceled) {
				w.rt.Fatalf("M5: c does not reply, but its result is %v", v)
			}
		}
	}
	if names != c.targets {
		w.rt.Fatalf("M1: %s has results of %q", c.text, names)
	}
}

// checkResult returns what is wrong with the result of node "a", or an empty string. A request that a paused application has not read yet
// counts as not received.
func (w *sessionsModel) checkResult(c *modelCall, v *starlingv1.NodeVerdict) string {
	if v.GetExecuted() == "no" && c.handler != nil {
		return "M3: a handler received it"
	}
	switch v.GetVerdict() + " " + v.GetExecuted() {
	case "replied yes":
		if c.failed || c.reply == "" || string(v.GetPayload().GetData()) != c.reply {
			return "M5, S4: this is not the first reply of the handler"
		}
	case "app_error yes":
		if !c.failed || v.GetError().GetMessage() != c.reply {
			return "M5, S4: this is not the error of the handler"
		}
	case "no_handler no", "overloaded no":
	case "handler_gone maybe":
		if h := c.handler; h != nil && !h.disconnected && !h.sentInvalid && !h.wasPaused && !h.askedTooMuch {
			return "M5: the handler is connected"
		}
	case "timed_out maybe", "timed_out no":
		if v.GetElapsedSeconds() < 0.02 {
			return "the deadline has not passed"
		}
		mayHaveIt := func(p *modelApp) bool { return (p.wasPaused || p.askedTooMuch) && p.served[c.method] }
		if v.GetExecuted() == "maybe" && c.handler == nil && !slices.ContainsFunc(w.all, mayHaveIt) {
			return "M9: no application can have received it"
		}
	case "abandoned maybe", "not_attempted no":
		if !c.canceled {
			return "S4: the caller did not cancel it"
		}
	default:
		return "this combination of verdict and executed does not exist"
	}
	return ""
}
