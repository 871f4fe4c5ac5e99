package page

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
)

// stream sends the state to a browser, and then what changes, as server-sent events.
func (p *Page) stream(w http.ResponseWriter, r *http.Request, o *opening) {
	o.join(1)
	defer o.join(-1)
	w.Header().Set("Content-Type", "text/event-stream")
	client := http.NewResponseController(w)
	tick := time.Tick(refreshEvery)
	var sent state
	for {
		now, err := p.look(r.Context(), o)
		if err != nil {
			return // the node is shutting down; the browser shows that the connection is lost
		}
		event, err := changes(sent, now)
		if err == nil {
			err = client.SetWriteDeadline(time.Now().Add(writeTimeout))
		}
		if err == nil {
			_, err = fmt.Fprintf(w, "data: %s\n\n", event)
		}
		if err != nil || client.Flush() != nil {
			return // the browser has gone
		}
		sent = now
		select {
		case <-r.Context().Done():
			return
		case <-tick:
		}
	}
}

// join counts browsers that show the page.
func (o *opening) join(n int) {
	o.mu.Lock()
	o.viewers += n
	o.last = time.Now()
	o.mu.Unlock()
	idle.Wake(o.viewed)
}

// look returns the present state. All browsers share it.
func (p *Page) look(ctx context.Context, o *opening) (state, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state != nil && time.Since(o.stateAt) < refreshEvery/2 {
		return o.state, nil
	}
	v, err := p.node.Look(ctx, o.poll)
	if err != nil {
		return nil, err
	}
	if o.poll.Replies != nil && o.nodes == nil {
		o.nodes = statistics(&o.view, v.Members, o.poll.Replies)
	}
	next, err := describe(v, o.poll.current(o.nodes, v.Members))
	if err != nil {
		return nil, err
	}
	if err := p.Calls.describe(next); err != nil {
		return nil, err
	}
	maps.Copy(next, o.lists)
	o.state, o.stateAt = next, time.Now()
	return next, nil
}
