package rpc

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// propertyQueue is how many bytes of requests can wait for one application: a few requests.
const propertyQueue = 1 << 10

// appsModel is a service with applications that connect, handle requests slowly or quickly, and disconnect. It records what must hold.
type appsModel struct {
	*testService
	rt    *rapid.T
	apps  []*App
	owed  map[protocol.CallID]bool // calls without a result
	open  map[*App][]uint32        // requests that each application has received and not replied to
	last  map[*App]uint64          // number of the last cast that it received
	casts uint64
	moved uint64 // casts up to this number may have moved from an application that disconnected
}

// TestEachRequestHasOneResultWhateverApplicationsDo checks M1, M6, M9, M10, S2 and S4 for random actions of applications and callers. It
// also checks S3: if the event loop had to wait for an application, the test would end with a deadlock.
func TestEachRequestHasOneResultWhateverApplicationsDo(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) { rapid.SyncTest(rt, func(rt *rapid.T) { checkApps(t, rt) }) })
}

func checkApps(t *testing.T, rt *rapid.T) {
	t.Helper()
	c := &appsModel{
		testService: newOpenService(t, func(cfg *Config) {
			cfg.MessageMax, cfg.QueueBytes, cfg.Memory = 1<<10, propertyQueue, memory.New(16*taskBytes)
		}), rt: rt,
		owed: map[protocol.CallID]bool{}, open: map[*App][]uint32{}, last: map[*App]uint64{},
	}
	defer c.Close()
	rt.Repeat(map[string]func(*rapid.T){
		"connect": c.connectApp, "call": c.call, "cast": c.cast, "take": c.takeSome, "reply": c.replyToOne, "reply to unknown": c.replyToUnknown,
		"cancel": c.cancelCall, "wait": c.wait, "disconnect": c.disconnect, "": c.check,
	})
	for _, a := range c.apps {
		a.Detach(api.Errorf(api.ShuttingDown, "over"))
	}
	time.Sleep(time.Hour)
	synctest.Wait()
	c.checkResults()
	if len(c.owed) > 0 {
		rt.Fatalf("M9: %d calls have no result", len(c.owed))
	}
	if g := c.Gauges(); g != (Gauges{}) {
		rt.Fatalf("M9: after the end: %+v", g)
	}
	if used := c.cfg.Memory.Used(); used != 0 {
		rt.Fatalf("after the end %d bytes of memory are counted", used)
	}
}

func (c *appsModel) connectApp(*rapid.T) {
	if len(c.apps) < 4 {
		r := &starlingv1.Register{Methods: []string{"m"}}
		if c.draw(2) == 0 {
			r.ForEachWorker = r.GetMethods()
		}
		a := c.connect("app", r)
		a.requests.credit = 1 + c.draw(3)
		c.apps = append(c.apps, a)
	}
}

func (c *appsModel) draw(n int) int { return rapid.IntRange(0, n-1).Draw(c.rt, "n") }

func (c *appsModel) drawApp() *App {
	if len(c.apps) == 0 {
		c.rt.Skip("no application")
	}
	return c.apps[c.draw(len(c.apps))]
}

func (c *appsModel) call(*rapid.T) {
	budget := time.Duration(1+c.draw(2000)) * time.Millisecond
	c.owed[protocol.CallID{Caller: nodeID(2), Seq: c.lastID + 1}] = true
	if c.draw(2) == 0 {
		c.receiveCall(protocol.ModeCall, "m", budget)
	} else {
		c.receiveMulticall()
	}
}

// cast sends numbered casts. Each application must receive them in order (M10).
func (c *appsModel) cast(*rapid.T) {
	c.casts++
	body := protocol.CastBody{Method: "/m", Payload: []byte{byte(c.casts >> 16), byte(c.casts >> 8), byte(c.casts)}}
	if c.draw(2) == 0 {
		body.Meta = forWorkers
	}
	c.Handle(protocol.Deliver{ID: protocol.MsgID{Origin: nodeID(2), Stream: 1, Seq: c.casts}, Body: body})
}

func (c *appsModel) takeSome(*rapid.T) {
	a := c.drawApp()
	frames, _ := a.Take(nil, 1+c.draw(5))
	for _, f := range frames {
		r := f.GetRequest()
		if r == nil {
			continue
		}
		if r.GetRemainingSeconds() <= 0 {
			c.rt.Fatalf("M6: a request was sent %v s after its deadline", -r.GetRemainingSeconds())
		}
		if p := r.GetPayload().GetData(); r.GetOneWay() {
			n := uint64(p[0])<<16 | uint64(p[1])<<8 | uint64(p[2])
			if n > c.moved && n <= c.last[a] {
				c.rt.Fatalf("M10: cast %d was sent after %d", n, c.last[a])
			}
			c.last[a] = max(n, c.last[a])
		}
		c.open[a] = append(c.open[a], r.GetId())
	}
	if a.requests.running > a.requests.credit {
		c.rt.Fatalf("%d requests are open; the application handles %d", a.requests.running, a.requests.credit)
	}
}

func (c *appsModel) replyToOne(*rapid.T) {
	a := c.drawApp()
	if ids := c.open[a]; len(ids) > 0 {
		i := c.draw(len(ids))
		c.reply(a, ids[i], "own")
		c.open[a] = slices.Delete(ids, i, i+1)
	}
}

// replyToUnknown replies to a request that the application has not received (S4).
func (c *appsModel) replyToUnknown(*rapid.T) {
	a := c.drawApp()
	id := uint32(c.draw(50))
	if !slices.Contains(c.open[a], id) && !c.reply(a, id, "stolen") {
		c.rt.Fatalf("S4: the reply to request %d was accepted, which the application never received", id)
	}
}

func (c *appsModel) cancelCall(*rapid.T) {
	ids := slices.SortedFunc(maps.Keys(c.owed), func(a, b protocol.CallID) int { return int(a.Seq) - int(b.Seq) })
	if len(ids) > 0 {
		c.Handle(protocol.CancelDispatch{ID: ids[c.draw(len(ids))], Why: "as drawn"})
	}
}

func (c *appsModel) wait(*rapid.T) {
	time.Sleep(time.Duration(c.draw(1000)) * time.Millisecond)
	synctest.Wait()
}

func (c *appsModel) disconnect(*rapid.T) {
	if c.draw(4) > 0 {
		return
	}
	a := c.drawApp()
	a.Detach(api.Errorf(api.ShuttingDown, "as drawn"))
	c.apps = slices.DeleteFunc(c.apps, func(b *App) bool { return b == a })
	delete(c.open, a)
	c.moved = c.casts // its casts move to other applications, behind those that they have
}

// checkResults checks that the overlay got one correct result for each call.
func (c *appsModel) checkResults() {
	c.mu.Lock() // the timers of the service use the overlay, too
	defer c.mu.Unlock()
	for _, in := range c.inputs {
		r, ok := in.(protocol.LocalResult)
		if !ok {
			continue
		}
		if !c.owed[r.ID] {
			c.rt.Fatalf("M1: call %v has two results, or does not exist", r.ID)
		}
		delete(c.owed, r.ID)
		if string(r.Result.Payload) == "stolen" {
			c.rt.Fatalf("S4: call %v has the reply of another application", r.ID)
		}
	}
	c.inputs = nil
}

// check runs after every action.
func (c *appsModel) check(*rapid.T) {
	c.checkResults()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range c.apps {
		if a.requests.bytes > propertyQueue+frameSize {
			c.rt.Fatalf("S2: %d bytes wait for one application", a.requests.bytes)
		}
	}
}
