package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// ErrRoleLost is the cause of the context of a function that Lead has called, after the client has lost the role.
var ErrRoleLost = errors.New("another application leads, or the sidecar does not respond")

// Lead waits until the client has the role, which one application in the cluster has at a time, and then calls work. When work returns, Lead
// gives the role back and returns its error.
//
// If the client loses the role, the context of work ends, and Lead waits for the role again after work has returned. Another application can
// lead by then, so work must end soon. An error that work returns after its context has ended is logged, unless it
// wraps the error of that context.
//
// If ctx ends, no other application leads until work has returned. That also holds for Close, within its 5 seconds, and
// if the sidecar leaves the cluster, within its shutdown_timeout. If the sidecar crashes, the client has lost the role
// at once. If it hangs, the client has lost the role after three seconds. Another node takes over a second later at the
// earliest.
//
// Each side of a partition has a leader. With Majority, the leader on the smaller side stops when it notices the partition, which can take
// some seconds. After the client has lost the role, another application
// may lead before work has returned. So work must be able to run twice. If it must not, use a lock of etcd or a Lease of Kubernetes.
func (c *Client) Lead(ctx context.Context, role string, work func(ctx context.Context) error, opts ...CallOption) error {
	r := &collect(ctx, callTimeout, callTimeoutMax, opts).lead
	r.Name = role
	r.Resigns = true
	start := &starlingv1.StartCall{What: &starlingv1.StartCall_Lead{Lead: r}}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(c.closing, func() { cancel(ErrRoleLost) })()
	for {
		t := &term{work: c.counted(role, work), busy: make(chan struct{}, 1)}
		applying, giveBack := context.WithCancel(context.WithoutCancel(ctx))
		stop := context.AfterFunc(ctx, func() {
			t.busy <- struct{}{}
			giveBack()
			<-t.busy
		})
		err := c.each(applying, 0, start, func(f *starlingv1.ServerFrame) bool {
			if lead := f.GetUpdate().GetLead(); lead.GetLeading() && ctx.Err() == nil && applying.Err() == nil { // a response can be older than giveBack
				t.begin(ctx, giveBack)
				t.extend(time.Duration(lead.GetValidSeconds() * float64(time.Second)))
				return true
			}
			t.end()
			return f.GetUpdate() != nil && !t.complete && !f.GetUpdate().GetLead().GetResign()
		})
		t.end()
		stop()
		giveBack()
		switch {
		case t.complete:
			return t.err
		case c.closing.Err() != nil:
			return fmt.Errorf("lead %s: %w", role, ErrClosed)
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case permanent(err):
			return fmt.Errorf("lead %s: %w", role, err)
		}
		c.log.Info("role lost; applying for it again", "role", role, "err", err)
		pause(ctx, reconnectMin)
	}
}

// counted returns the work of a term. Close waits for its end, and it logs an error that Lead will not return.
func (c *Client) counted(role string, work func(context.Context) error) func(context.Context) (bool, error) {
	count := func(change int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.working == 0 {
			c.idle = make(chan struct{})
		}
		c.working += change
		if c.working == 0 {
			close(c.idle)
		}
	}
	return func(ctx context.Context) (complete bool, err error) {
		count(1)
		defer count(-1)
		if c.closing.Err() != nil { // Close may not have seen it
			<-ctx.Done()
			return false, nil
		}
		err = work(context.WithValue(ctx, workKey{}, true))
		complete = ctx.Err() == nil
		if err != nil && !complete && !isCancellation(ctx, err) {
			c.failures.add("the work of a role failed after it was canceled", "role", role, "err", err)
		}
		return complete, err
	}
}

// awaitWork waits until the work of all roles has returned.
func (c *Client) awaitWork() {
	c.mu.Lock()
	idle := c.idle
	c.mu.Unlock()
	if idle == nil || c.closed.Err() != nil {
		return
	}
	select {
	case <-idle:
	case <-time.After(closeTimeout):
		c.log.Warn("the work of a role has not returned in time; another application takes over meanwhile")
	}
}

// Majority makes Lead wait while the local node sees less than a majority of the known members. Then the smaller side of a partition has no
// leader after it has noticed the partition.
func Majority() CallOption { return func(o *callOptions) { o.lead.Majority = true } }

// term is the time from getting a role to losing it or giving it back.
type term struct {
	work func(ctx context.Context) (complete bool, err error)
	busy chan struct{} // has a value while work runs; capacity 1

	lose    func()        // cancels the work
	running chan struct{} // closed when work has returned; nil if it does not run
	expiry  *time.Timer   // calls lose; set while work runs

	extensions atomic.Uint64 // how often extend was called

	// The rest is set while work runs.
	complete bool // work has returned by itself
	err      error
}

// begin starts to work, unless it already runs. giveBack is called at the end.
func (t *term) begin(ctx context.Context, giveBack func()) {
	if t.running != nil {
		return
	}
	caller := ctx
	ctx, cancel := context.WithCancelCause(caller)
	t.lose = func() { cancel(cmp.Or(context.Cause(caller), ErrRoleLost)) }
	running := make(chan struct{})
	t.running = running
	t.busy <- struct{}{}
	go func() {
		defer close(running)
		defer func() { <-t.busy }()
		defer giveBack()
		t.complete, t.err = t.work(ctx)
	}()
}

// extend cancels the work after some time, unless it is called again.
func (t *term) extend(valid time.Duration) {
	if t.expiry != nil {
		t.expiry.Stop()
	}
	due, extension, lose := time.Now().Add(valid), t.extensions.Add(1), t.lose
	t.expiry = time.AfterFunc(valid, func() {
		if t.expired(due, extension) {
			lose()
		}
	})
}

// A timer that is lateAfter late shows that the process did not run. It then has the time catchUp to read the responses that have arrived.
const lateAfter, catchUp = 50 * time.Millisecond, 500 * time.Millisecond

// expired reports whether an extension that was valid until due is the last one.
func (t *term) expired(due time.Time, extension uint64) bool {
	if time.Since(due) > lateAfter {
		<-time.After(catchUp)
	}
	return t.extensions.Load() == extension
}

// end stops the work and waits for its end.
func (t *term) end() {
	if t.running != nil {
		t.expiry.Stop()
		t.lose()
		<-t.running
		t.running = nil
	}
}
