package page

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
)

// streamsMax is the number of streams that stay open. A browser opens at most six connections to one address, for all
// its tabs together. If each tab kept one, the seventh could not even load.
const streamsMax = 4

// stream sends the state to a browser, and then what changes, as server-sent events. Beyond streamsMax, it closes after
// the first event, and the browser requests the whole state again a second later.
func (p *Page) stream(w http.ResponseWriter, r *http.Request, o *opening) {
	isExtra := o.join() > streamsMax
	defer o.leave()
	w.Header().Set("Content-Type", "text/event-stream")
	client := http.NewResponseController(w)
	tick := time.Tick(refreshEvery)
	var sent state
	for {
		now, err := p.look(r.Context(), o)
		if err != nil {
			return // the node is shutting down; the browser shows that the connection is lost
		}
		event, err := changes(sent, now, isExtra)
		if err == nil {
			err = client.SetWriteDeadline(time.Now().Add(writeTimeout))
		}
		if err == nil {
			_, err = fmt.Fprintf(w, "retry: %d\ndata: %s\n\n", refreshEvery.Milliseconds(), event)
		}
		if err != nil || client.Flush() != nil {
			return // the browser has gone
		}
		if isExtra {
			return
		}
		sent = now
		select {
		case <-r.Context().Done():
			return
		case <-tick:
		}
	}
}

// join counts a browser that shows the page, and returns their number.
func (o *opening) join() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.viewers == 0 {
		if time.Since(o.poll.Began) > 2*askEvery { // without a browser, the members were not asked
			o.poll, o.nodes, o.lists = Poll{}, nil, nil
		}
		idle.Wake(o.viewed)
	}
	o.viewers++
	o.last = time.Now()
	return o.viewers
}

func (o *opening) leave() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.viewers--
	o.last = time.Now()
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
	next, err := describe(v, o.poll.current(o.nodes, v.Members), o.poll.Replies != nil)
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
