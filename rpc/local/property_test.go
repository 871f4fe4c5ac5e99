package local

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// modelCall is a call and what happened to it.
type modelCall struct {
	text      string // its payload, which is unique
	by        *modelApp
	targets   string // the names of the nodes
	replySize int    // bytes that node "b" returns
	deadline  time.Time
	method    string
	handler   *modelApp // received the request on node "a"
	reply     string    // the first one of the handler
	failed    bool      // the reply is an error
	canceled  bool
	ended     bool
	executed  string
}

// echoOrSilence: node "b" replies, and node "c" does not.
func echoOrSilence(m *protocol.Member, r *protocol.Request) (protocol.CallVerdict, bool) {
	if m.Entry.Name == "c" {
		return protocol.CallVerdict{}, false
	}
	return overlaytest.Echo(m, r)
}

// TestApplicationsGetCorrectResultsAndDoNotAffectOthers checks S1 to S4, M9, and M1 to M5 as an application sees them, for random actions
// of applications.
func TestApplicationsGetCorrectResultsAndDoNotAffectOthers(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) { rapid.SyncTest(rt, func(rt *rapid.T) { checkSessions(t, rt) }) })
}

func checkSessions(t *testing.T, rt *rapid.T) {
	t.Helper()
	w := newSessionsModel(t, rt)
	defer w.stop()
	rt.Repeat(map[string]func(*rapid.T){
		"connect": w.connectApp, "register": func(*rapid.T) { w.register(w.drawApp(nil)) }, "call": w.call, "reply": w.reply, "reply more": w.reply,
		"reply again": w.replyAgain, "reply to unknown": w.replyToUnknown, "cancel": w.cancel, "publish": w.publish, "pause": w.pause,
		"call too much": w.callTooMuch, "wait": w.wait, "send invalid frame": w.sendInvalid, "disconnect": w.disconnectOne, "": func(*rapid.T) { w.check() },
	})
	for _, p := range w.apps {
		p.pause(false)
	}
	time.Sleep(time.Hour)
	w.check()
	for _, p := range w.apps {
		if p.err == nil && len(p.calls) > 0 {
			rt.Fatalf("M1: application %d waits for %d calls", p.number, len(p.calls))
		}
		if p.err == nil && p.received != w.sent-p.firstMessage {
			rt.Fatalf("S2: application %d knows of %d messages, want %d", p.number, p.received, w.sent-p.firstMessage)
		}
	}
	for len(w.apps) > 0 {
		w.disconnect(w.apps[0], rapid.Bool().Draw(rt, "orderly"))
	}
	w.disconnect(w.witness, true)
	time.Sleep(time.Hour)
	if g := w.svc.Gauges(); g != (rpc.Gauges{}) {
		rt.Fatalf("M9: after the end: %+v", g)
	}
}

func (w *sessionsModel) draw(n int) int { return rapid.IntRange(0, n-1).Draw(w.rt, "n") }

// drawApp returns an application for which ok holds. A nil ok accepts all.
func (w *sessionsModel) drawApp(ok func(*modelApp) bool) *modelApp {
	var fit []*modelApp
	for _, p := range w.apps {
		if ok == nil || ok(p) {
			fit = append(fit, p)
		}
	}
	if len(fit) == 0 {
		w.rt.Skip("no such application")
	}
	return fit[w.draw(len(fit))]
}

// allNodes are the targets of a multicall.
const allNodes = "abc"

func (w *sessionsModel) connectApp(*rapid.T) {
	if len(w.apps) >= 4 {
		w.rt.Skip("enough applications")
	}
	p := w.connect()
	p.firstMessage = w.sent
	w.apps = append(w.apps, p)
	w.register(p)
}

// register changes the methods of an application, but not its topic.
func (w *sessionsModel) register(p *modelApp) {
	var methods []string
	for _, m := range []string{"m", "n"} {
		if w.draw(3) > 0 {
			methods = append(methods, m)
			p.served[m] = true
		}
	}
	p.send(registerFrame(&starlingv1.Register{Methods: methods, Topics: []string{"t"}}))
}

func (w *sessionsModel) call(*rapid.T) {
	p := w.drawApp(nil)
	for range 1 + w.draw(5) {
		w.start(p, []string{"a", "a", allNodes}[w.draw(3)], w.draw(3)*7000)
	}
}

// callTooMuch makes calls whose results exceed the limit if the application does not read them.
func (w *sessionsModel) callTooMuch(*rapid.T) {
	p := w.drawApp(nil)
	p.pause(true)
	for range w.draw(3 * modelCalls) {
		w.start(p, "b", 14000)
		synctest.Wait()
	}
}

// start starts a call with a payload that has a number of additional spaces.
func (w *sessionsModel) start(p *modelApp, targets string, spaces int) {
	p.lastID++
	c := &modelCall{by: p, targets: targets, method: []string{"m", "n"}[w.draw(2)], text: fmt.Sprintf("c%d", len(w.calls))}
	timeout := time.Duration(50+w.draw(3000)) * time.Millisecond
	c.deadline = time.Now().Add(timeout)
	w.calls[c.text], p.calls[p.lastID] = c, c
	if strings.Contains(targets, "b") {
		c.replySize = len(c.text) + spaces
	}
	size := 0
	for _, c := range p.calls {
		size += c.replySize + 256
	}
	p.askedTooMuch = p.askedTooMuch || size > modelResults
	payload := &starlingv1.Payload{Body: &starlingv1.Payload_Text{Text: c.text + strings.Repeat(" ", spaces)}}
	f := &starlingv1.StartCall{Id: p.lastID, What: &starlingv1.StartCall_Call{Call: &starlingv1.CallRequest{
		Target: &starlingv1.CallRequest_Node{Node: targets}, Method: c.method, Payload: payload, Timeout: timeout.String(),
	}}}
	if targets == allNodes {
		f.What = &starlingv1.StartCall_Multicall{Multicall: &starlingv1.MulticallRequest{Method: c.method, Payload: payload, Timeout: timeout.String()}}
	}
	p.send(startFrame(f))
}

func (w *sessionsModel) reply(*rapid.T) {
	p := w.drawApp(func(p *modelApp) bool { return len(p.handling) > 0 && !p.isPaused() })
	id := slices.Min(slices.Collect(maps.Keys(p.handling)))
	c := p.handling[id]
	delete(p.handling, id)
	p.replied = append(p.replied, id)
	c.reply, c.failed = fmt.Sprintf("%s by %d", c.text, p.number), w.draw(4) == 0
	f := replyFrame(id, c.reply)
	if c.failed {
		f.GetReply().Outcome = &starlingv1.Reply_Error{Error: &starlingv1.AppError{Code: "drawn", Message: c.reply}}
	}
	p.send(f)
}

func (w *sessionsModel) replyAgain(*rapid.T) {
	p := w.drawApp(func(p *modelApp) bool { return len(p.replied) > 0 })
	p.send(replyFrame(p.replied[w.draw(len(p.replied))], "again"))
}

// replyToUnknown replies to a request that the application has not received.
func (w *sessionsModel) replyToUnknown(*rapid.T) {
	p := w.drawApp(func(p *modelApp) bool { return !p.isPaused() })
	if id := p.lastRequest + uint32(w.draw(3)); p.handling[id] == nil {
		p.send(replyFrame(id, "stolen"))
	}
}

// cancel cancels a call of the application. Other applications have calls with the same ID.
func (w *sessionsModel) cancel(*rapid.T) {
	p := w.drawApp(nil)
	id := uint32(w.draw(10))
	if c := p.calls[id]; c != nil {
		c.canceled = true
	}
	p.send(cancelFrame(id))
}

func (w *sessionsModel) publish(*rapid.T) {
	for range 1 + w.draw(12) {
		w.sent++
		w.mesh.Submit(protocol.Publish{Body: protocol.CastBody{Method: "t", Payload: fmt.Appendf(nil, "%d%s", w.sent, strings.Repeat(" ", w.draw(3)*6400))}})
	}
}

func (w *sessionsModel) pause(*rapid.T) {
	p := w.drawApp(nil)
	p.pause(!p.isPaused())
}

func (w *sessionsModel) wait(*rapid.T) { time.Sleep(time.Duration(w.draw(1000)) * time.Millisecond) }

func (w *sessionsModel) sendInvalid(*rapid.T) {
	if w.draw(2) > 0 {
		w.rt.Skip("not now")
	}
	p := w.drawApp(nil)
	p.sentInvalid = true
	p.send([]*starlingv1.ClientFrame{
		{}, {Frame: &starlingv1.ClientFrame_Hello{Hello: &starlingv1.Hello{}}}, startFrame(&starlingv1.StartCall{Id: 99}),
	}[w.draw(3)])
}

func (w *sessionsModel) disconnectOne(*rapid.T) { w.disconnect(w.drawApp(nil), w.draw(2) == 0) }

// check runs after each action, when nothing happens any more.
func (w *sessionsModel) check() {
	synctest.Wait()
	w.checkWitness()
	st, _ := w.svc.GetStatus(w.rt.Context(), nil)
	queued := 0
	for _, a := range st.GetApplications() {
		queued += int(a.GetQueued())
		if a.GetQueuedBytes() > 2*modelQueue+modelResults {
			w.rt.Fatalf("S2: %d bytes wait for one application", a.GetQueuedBytes())
		}
	}
	for _, p := range slices.Clone(w.apps) {
		for frames := p.take(); len(frames) > 0; frames = p.take() {
			for _, f := range frames {
				w.checkFrame(p, f)
			}
			synctest.Wait() // Credit may have caused more events
		}
		w.checkSession(p)
	}
	w.checkQueued(queued)
}

// checkWitness makes a call for an application that does nothing wrong. It must get its result immediately (S1, S3, M7).
func (w *sessionsModel) checkWitness() {
	p := w.witness
	p.lastID++
	p.send(startFrame(&starlingv1.StartCall{Id: p.lastID, What: &starlingv1.StartCall_Call{Call: &starlingv1.CallRequest{
		Target: &starlingv1.CallRequest_Node{Node: "a"}, Method: rpc.PingMethod,
	}}}))
	synctest.Wait()
	frames := p.take()
	if len(frames) != 1 || frames[0].GetDone().GetId() != p.lastID || frames[0].GetDone().GetCall().GetVerdict().GetVerdict() != "replied" {
		w.rt.Fatalf("S1, S3: another application got %v, %v for a ping", frames, p.err)
	}
}

// checkQueued checks that an open call to node "a" is in a queue or was received by an application (M9).
func (w *sessionsModel) checkQueued(queued int) {
	open := 0
	for _, p := range w.apps {
		if p.isPaused() {
			return // it may have received requests or results that it has not read
		}
		for _, c := range p.calls {
			if c.targets == "a" && c.handler == nil && time.Now().Before(c.deadline) {
				open++
			}
		}
	}
	if open > queued {
		w.rt.Fatalf("M9: %d requests were not received by an application, but only %d are in a queue", open, queued)
	}
}

func (w *sessionsModel) checkSession(p *modelApp) {
	p.mu.Lock()
	err, reads := p.err, p.paused == nil
	p.mu.Unlock()
	switch {
	case err != nil && !p.sentInvalid && !p.wasPaused && !p.askedTooMuch:
		w.rt.Fatalf("S1: the session of application %d, which did nothing wrong, has ended: %v", p.number, err)
	case err == nil && reads && p.sentInvalid:
		w.rt.Fatalf("S1: application %d sent an invalid frame, but its session has not ended", p.number)
	case err != nil:
		if errors.Is(err, io.EOF) && !p.wasPaused { // an application that was paused may have missed the goodbye
			w.rt.Fatalf("S2: the session of application %d ended without a reason", p.number)
		}
		w.disconnect(p, true)
		return
	}
	for id, c := range p.calls {
		if reads && time.Now().After(c.deadline) {
			w.rt.Fatalf("M2: call %d of application %d has not ended %v after its deadline", id, p.number, time.Since(c.deadline))
		}
	}
}
