package load

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// grace is how long calls may continue after the end of a measurement. It is much longer than a call takes, so that slow calls
// appear in the results.
const grace = 10 * time.Second

// A Request describes a call. One node replies with the payload. In a call to all nodes, each replies with the first Small bytes.
type Request struct {
	To      string // the name of a node, or All
	Replies int    // how many the caller expects
	Payload []byte
}

// A Call returns the number of replies when it has all, or when ctx ends.
type Call func(ctx context.Context, r Request) (replies int, err error)

func (a *Application) ready(ctx context.Context, nodes int) error {
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		result, err := a.call(attempt, Request{All, nodes, make([]byte, Small)}, 1, 0, 0)
		cancel()
		if err == nil && result.Complete > 0 {
			return nil
		}
		time.Sleep(50 * time.Millisecond)
	}
	return ctx.Err()
}

// call makes at least one call from each caller.
func (a *Application) call(ctx context.Context, request Request, callers int, during, pause time.Duration) (Result, error) {
	ctx, cancel := context.WithTimeout(ctx, during+grace)
	defer cancel()
	for len(a.callers) < callers {
		call, err := a.Caller()
		if err != nil {
			return Result{}, err
		}
		a.callers = append(a.callers, call)
	}
	took, complete, failed := make([][]time.Duration, callers), make([]int, callers), make([]error, callers)
	replied := make([]int, callers)
	began := time.Now()
	var wg sync.WaitGroup
	for i, call := range a.callers[:callers] {
		wg.Go(func() {
			for from := time.Now(); failed[i] == nil && (len(took[i]) == 0 || from.Sub(began) < during); from = time.Now() {
				var replies int
				if replies, failed[i] = call(ctx, request); replies == request.Replies {
					complete[i]++
				}
				replied[i] += replies
				took[i] = append(took[i], time.Since(from))
				time.Sleep(pause)
			}
		})
	}
	wg.Wait()
	r := Result{Seconds: time.Since(began).Seconds()}
	for i := range callers {
		r.Count, r.Complete = r.Count+len(took[i]), r.Complete+complete[i]
		r.Replies += replied[i]
	}
	r.P50 = medianMilliseconds(slices.Concat(took...))
	return r, errors.Join(failed...)
}

func medianMilliseconds(all []time.Duration) float64 {
	slices.Sort(all)
	return float64(all[len(all)/2]) / float64(time.Millisecond)
}
