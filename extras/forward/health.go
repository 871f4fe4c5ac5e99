package forward

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	// healthyForDefault is the default of Route.HealthyFor. Many endpoints respond first and apply a change afterwards,
	// so one good check proves little.
	healthyForDefault = 2 * time.Second
	// checkEvery is the time between two health checks, and checkTimeout limits one of them.
	checkEvery   = 100 * time.Millisecond
	checkTimeout = 5 * time.Second
	// reportTime is left before the deadline of a request, so that its caller learns why the instance is unhealthy.
	reportTime = 250 * time.Millisecond
)

// watchOf returns the value of WatchKey.
func watchOf(r *starlingv1.Request) time.Duration {
	watch, _ := time.ParseDuration(r.GetMetadata()[WatchKey]) // an invalid one is 0
	return min(max(watch, 0), rpc.MaxTimeout)
}

// awaitHealth waits until the application has been healthy for Route.HealthyFor, and at least for the time watch.
func (s *server) awaitHealth(w *worker, e *endpoint, watch time.Duration) error {
	ctx, cancel := context.WithDeadline(context.Background(), w.deadline.Add(-reportTime))
	defer cancel()
	if !s.onCancel(w, cancel) {
		cancel()
	}
	check := func(ctx context.Context) error { return s.pool.check(ctx, e.health) }
	return awaitHealthy(ctx, check, cmp.Or(e.HealthyFor, healthyForDefault), watch)
}

func awaitHealthy(ctx context.Context, check func(context.Context) error, healthyFor, watch time.Duration) error {
	began := time.Now()
	since := began // of the present series of good checks
	tooShort := fmt.Errorf("the timeout ended before it had passed its checks for %v", healthyFor)
	problem := tooShort
	tick := time.Tick(checkEvery)
	for {
		err := check(ctx)
		switch {
		case err == nil && time.Since(since) >= healthyFor && time.Since(began) >= watch:
			return nil
		case err == nil:
			problem = tooShort
		case ctx.Err() == nil:
			since, problem = time.Now(), err
		}
		select {
		case <-ctx.Done():
			return problem
		case <-tick:
		}
	}
}

// check requests a health URL once. It uses a new connection, because a process that exits can still serve an old one.
func (p *pool) check(ctx context.Context, e *endpoint) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	c, err := p.open(ctx, e)
	if err != nil {
		return err
	}
	defer c.abort()
	defer context.AfterFunc(ctx, c.abort)()
	_, head, err := e.appendHead(nil, nil, "", 0)
	if err != nil {
		return err
	}
	if _, err := c.send(head, nil); err != nil {
		return err
	}
	r, err := c.response(http.MethodGet) //nolint:bodyclose // the connection is closed
	if err != nil {
		return err
	}
	if r.StatusCode/100 != 2 {
		return fmt.Errorf("health_url returns the status %d", r.StatusCode)
	}
	return nil
}
