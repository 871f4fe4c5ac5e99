package local

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// pollers are the leases of a sidecar in virtual time.
type pollers struct {
	*testing.T
	*leases
}

func testLeases(t *testing.T, test func(p pollers)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		mesh := overlaytest.NewMesh(overlaytest.Echo, "a")
		svc := rpc.New(mesh, rpc.Defaults())
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { mesh.Run(ctx, svc) })
		p := pollers{t, newLeases(svc)}
		test(p)
		p.close()
		svc.Close()
		cancel()
		running.Wait()
	})
}

// serve polls without a lease, and returns the new one.
func (p pollers) serve(method string) string {
	p.Helper()
	return p.take(&starlingv1.PollRequest{Methods: []string{method}, Keep: "10s", Wait: "1ms"}).GetLease()
}

func (p pollers) take(r *starlingv1.PollRequest) *starlingv1.PollResponse {
	p.Helper()
	out, err := p.poll(p.Context(), r)
	if err != nil {
		p.Fatal(err)
	}
	return out
}

// call calls a method of the node. The function that it returns waits for the verdict.
func (p pollers) call(method string) (verdict func() string) {
	result := make(chan string, 1)
	go func() {
		r := &starlingv1.CallRequest{Target: &starlingv1.CallRequest_Node{Node: "a"}, Method: method, Timeout: "60s"}
		out, err := p.svc.Call(p.Context(), r)
		if err != nil {
			result <- err.Error()
			return
		}
		result <- out.GetVerdict().GetVerdict()
	}()
	synctest.Wait()
	return func() string { return <-result }
}

func (p pollers) wantVerdict(verdict func() string, want string) {
	p.Helper()
	if got := verdict(); got != want {
		p.Errorf("the caller got %s, want %s", got, want)
	}
}

func (p pollers) wantUnknown(lease string) {
	p.Helper()
	_, err := p.poll(p.Context(), &starlingv1.PollRequest{Lease: lease, Wait: "1ms"})
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Reason != api.LeaseUnknown {
		p.Errorf("the poll ended with %v, want the code LEASE_UNKNOWN", err)
	}
}

func (p pollers) reply(lease string, r *starlingv1.Request) {
	p.Helper()
	if late, err := p.respond(lease, &starlingv1.Reply{Id: r.GetId()}); err != nil || late {
		p.Errorf("Respond returned %v, %v", late, err)
	}
}

func TestARequestInProgressKeepsItsLease(t *testing.T) {
	testLeases(t, func(p pollers) {
		lease := p.serve("m")
		verdict := p.call("m")
		work := p.take(&starlingv1.PollRequest{Lease: lease})
		time.Sleep(30 * time.Second) // three times as long as `keep`
		p.reply(lease, work.GetRequest())
		p.wantVerdict(verdict, "replied")
		time.Sleep(11 * time.Second)
		p.wantUnknown(lease)
	})
}

func TestALeaseEndsSoonAfterItsConnectionBroke(t *testing.T) {
	testLeases(t, func(p pollers) {
		lease := p.serve("m")
		verdict := p.call("m")
		p.take(&starlingv1.PollRequest{Lease: lease})
		disconnect := func() {
			ctx, cancel := context.WithTimeout(p.Context(), time.Second)
			defer cancel()
			if _, err := p.poll(ctx, &starlingv1.PollRequest{Lease: lease}); err == nil {
				p.Error("the poll succeeded after the client disconnected")
			}
		}
		disconnect()
		time.Sleep(time.Second)
		disconnect() // the application polled again in time
		broke := time.Now()
		p.wantVerdict(verdict, "handler_gone")
		if d := time.Since(broke); d > 3*time.Second {
			p.Errorf("the lease ended after %v", d)
		}
		p.wantVerdict(p.call("m"), "no_handler")
		p.wantUnknown(lease)
	})
}

func TestALeaseCanBeGivenBack(t *testing.T) {
	testLeases(t, func(p pollers) {
		lease := p.serve("m")
		first, second := p.call("m"), p.call("m")
		work := p.take(&starlingv1.PollRequest{Lease: lease})
		if out := p.take(&starlingv1.PollRequest{Lease: lease, Release: true}); out.GetLease() != "" || out.GetWork() != nil {
			p.Errorf("the response is %v, want an empty one", out)
		}
		p.wantVerdict(second, "no_handler") // the application had not received it
		p.wantUnknown(lease)
		time.Sleep(20 * time.Second)
		p.reply(lease, work.GetRequest())
		p.wantVerdict(first, "replied")
		synctest.Wait()
		if n := p.svc.Gauges().Applications; n != 0 {
			p.Errorf("%d applications are connected after their last reply", n)
		}
	})
}

func TestARequestGoesToTheLeaseThatPolls(t *testing.T) {
	testLeases(t, func(p pollers) {
		p.serve("m") // its process ended between two polls
		waiting := p.call("m")
		restarted := p.take(&starlingv1.PollRequest{Methods: []string{"m"}})
		for range 5 {
			p.reply(restarted.GetLease(), restarted.GetRequest())
			p.wantVerdict(waiting, "replied")
			waiting = p.call("m")
			restarted = p.take(&starlingv1.PollRequest{Lease: restarted.GetLease()})
		}
	})
}

func TestALeaseThatHasLostItsRequestsReceivesNewOnes(t *testing.T) {
	testLeases(t, func(p pollers) {
		const unanswered = 64 // as many as a lease can have
		lease := p.take(&starlingv1.PollRequest{Methods: []string{"m"}, Keep: "10m", Wait: "1ms"}).GetLease()
		poll := &starlingv1.PollRequest{Lease: lease, Wait: "1s"}
		for range unanswered {
			p.call("m")
			p.take(poll)
		}
		time.Sleep(3 * time.Minute)
		p.call("m")
		if p.take(poll).GetRequest() == nil {
			t.Error("the lease received no request")
		}
	})
}

func TestAPollCarriesTheReplyToTheLastRequest(t *testing.T) {
	testLeases(t, func(p pollers) {
		lease := p.serve("m")
		replyTo := func(out *starlingv1.PollResponse) *starlingv1.Reply {
			empty := &starlingv1.Reply_Payload{Payload: &starlingv1.Payload{}}
			return &starlingv1.Reply{Id: out.GetRequest().GetId(), Outcome: empty}
		}
		firstVerdict, secondVerdict := p.call("m"), p.call("m")
		first := p.take(&starlingv1.PollRequest{Lease: lease})

		second := p.take(&starlingv1.PollRequest{Lease: lease, Reply: replyTo(first)})
		p.wantVerdict(firstVerdict, "replied")
		again := p.take(&starlingv1.PollRequest{Lease: lease, Reply: replyTo(first), Wait: "1ms"})
		if second.GetLate() || !again.GetLate() {
			p.Errorf("late is %t and then %t, want it only for the repeated reply", second.GetLate(), again.GetLate())
		}

		for reason, r := range map[api.Reason]*starlingv1.PollRequest{
			api.BadRequest:   {Lease: lease, Reply: &starlingv1.Reply{}},
			api.LeaseUnknown: {Methods: []string{"m"}, Reply: replyTo(second)},
		} {
			_, err := p.poll(p.Context(), r)
			if refused, _ := errors.AsType[*api.Error](err); refused == nil || refused.Reason != reason {
				p.Errorf("%v: the error is %v, want %s", r, err, reason)
			}
		}

		p.take(&starlingv1.PollRequest{Lease: lease, Reply: replyTo(second), Release: true})
		p.wantVerdict(secondVerdict, "replied")
	})
}
