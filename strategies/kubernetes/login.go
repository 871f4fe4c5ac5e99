package kubernetes

import (
	"context"
	"net/http"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// loginTransport surrounds the part of client-go that gets credentials, which ignores contexts and has no timeout. It
// never aborts a credential plugin, because that may be waiting for a person to log in.
type loginTransport struct {
	next      http.RoundTripper
	route     route
	hasPlugin bool
	// running has a place for the request of each watcher, so that abandoned requests do not pile up behind a plugin.
	running chan struct{}
}

type overdueKey struct{}

type overdue struct {
	after  time.Duration
	report func(error)
}

// whenOverdue returns a context whose requests call report if they have no response in time, and then keep waiting.
// report runs in the goroutine that makes the request.
func whenOverdue(ctx context.Context, after time.Duration, report func(error)) context.Context {
	return context.WithValue(ctx, overdueKey{}, overdue{after, report})
}

type outcome struct {
	response *http.Response
	err      error
}

// RoundTrip implements [http.RoundTripper].
func (t loginTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	var late <-chan time.Time
	limit, hasLimit := r.Context().Value(overdueKey{}).(overdue)
	if hasLimit {
		late = time.After(limit.after)
	}
	done := make(chan outcome)
	place := t.running
	for {
		select {
		case place <- struct{}{}:
			place = nil
			go t.send(r.Clone(r.Context()), done) // client-go writes to the header, even after this call has returned
		case o := <-done:
			return o.response, o.err
		case <-late:
			limit.report(t.timeoutError(r, limit.after))
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	}
}

func (t loginTransport) send(r *http.Request, done chan<- outcome) {
	response, err := t.next.RoundTrip(r)
	<-t.running
	select {
	case done <- outcome{response, err}:
	case <-r.Context().Done():
		if err == nil {
			_ = response.Body.Close() // the caller has given up
		}
	}
}

func (t loginTransport) timeoutError(r *http.Request, after time.Duration) error {
	from := "the API server at " + r.URL.Host
	if t.hasPlugin {
		from = "the kubeconfig's credential plugin or " + from
	}
	return discovery.Classed(discovery.Timeout, "no response%s from %s within %v", t.route.through(r.URL), from, after)
}

// WrappedRoundTripper lets client-go close idle connections.
func (t loginTransport) WrappedRoundTripper() http.RoundTripper { return t.next }
