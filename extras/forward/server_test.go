package forward

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// journal records when something was closed.
type journal struct {
	began time.Time
	mu    sync.Mutex
	text  string
}

func (j *journal) closer(name any) func() {
	return func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.text += fmt.Sprint(name, " at ", time.Since(j.began), "; ")
	}
}

func (j *journal) want(t *testing.T, text string) {
	t.Helper()
	time.Sleep(time.Hour)
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.text != text {
		t.Fatalf("closed %q, want %q", j.text, text)
	}
}

func TestEachRequestEndsAtItsOwnDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, j := &server{}, &journal{began: time.Now()}
		for range 4 {
			s.workers = append(s.workers, &worker{next: make(chan *starlingv1.Request, 2)})
		}
		start := func(place int, id uint32, seconds float64) {
			s.start(&starlingv1.Request{Id: id, RemainingSeconds: seconds})
			if !s.onCancel(s.workers[place], j.closer(id)) {
				t.Fatalf("request %d is canceled at its start", id)
			}
		}
		start(0, 1, 5)
		start(1, 2, 2)
		start(2, 3, 1)
		start(3, 4, 9)
		s.cancelIf(func(w *worker) bool { return w.id == 4 })
		if s.onCancel(s.workers[3], nil) || !s.release(s.workers[3]) || s.release(s.workers[2]) {
			t.Fatal("only request 4 is canceled")
		}
		start(2, 5, 7) // neither the deadline of request 3 nor the end of request 4 affects the next ones
		start(3, 6, 3)
		j.want(t, "4 at 0s; 2 at 2s; 6 at 3s; 1 at 5s; 5 at 7s; ")
	})
}

func TestEachIdleConnectionIsClosedAfterASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, j := &pool{}, &journal{began: time.Now()}
		for _, name := range []string{"a", "b", "c"} {
			p.put(&conn{isQuiet: func() bool { return true }, abort: j.closer(name)})
			time.Sleep(300 * time.Millisecond)
		}
		c := p.reuse(nil)
		time.Sleep(2 * time.Second) // it has a request
		p.put(c)
		j.want(t, "a at 1s; b at 1.3s; c at 3.9s; ")
	})
}
