package outages

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"
)

const (
	purgesPerSecond = 4
	// senderTimeout limits the wait for the response to a purge.
	senderTimeout = 30 * time.Second
)

// changePages changes pages at random times until ctx is canceled.
func (s *shop) changePages(ctx context.Context, random *rand.Rand) {
	due := time.Now()
	for {
		due = due.Add(time.Duration(random.ExpFloat64() / purgesPerSecond * float64(time.Second)))
		if !sleep(ctx, time.Until(due)) {
			return
		}
		s.delays = append(s.delays, time.Since(due))
		page := fmt.Sprintf("/page/%d", len(s.delays))
		first := random.IntN(len(s.entries))
		s.background.Go(func() { s.change(page, first) })
	}
}

// change changes a page, and sends its purge once.
func (s *shop) change(page string, first int) {
	s.judge.changed(time.Now(), page)
	if behind := s.judge.responded(page, s.balance(page, first)); len(behind) > 0 {
		s.background.Go(func() {
			s.sleep(time.Second)
			s.judge.recheck(page, behind)
		})
	}
}

// balance is the load balancer. It prefers healthy entry points, and tries the next one only if it cannot connect. If
// none accepts the connection, it makes three further rounds.
func (s *shop) balance(page string, first int) response {
	for range 4 {
		var healthy, others []*machine
		for _, m := range slices.Concat(s.entries[first:], s.entries[:first]) {
			if m.healthy.Load() {
				healthy = append(healthy, m)
			} else {
				others = append(others, m)
			}
		}
		for _, m := range append(healthy, others...) {
			if status, _, err := s.request("PURGE", m.ip+entryPort+page, senderTimeout); !errors.Is(err, errNotSent) {
				return response{entry: m.name, status: status}
			}
		}
		s.sleep(time.Second)
	}
	return response{}
}

// checkHealth is the health check of the load balancer. It runs until the shop closes.
func (s *shop) checkHealth(entry *machine) {
	for s.ctx.Err() == nil {
		status, _, _ := s.request(http.MethodGet, entry.ip+entryPort+"/healthz?connected", time.Second)
		entry.healthy.Store(status == http.StatusOK)
		s.sleep(time.Second)
	}
}

// request sends a request from the machine of the load balancer. Without a response, the status is 0.
func (s *shop) request(verb, target string, timeout time.Duration) (status int, body []byte, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, verb, "http://"+target, nil)
	if err != nil {
		return 0, nil, err
	}
	request.Host = "shop"
	response, err := s.transport.RoundTrip(request)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = response.Body.Close() }()
	body, err = io.ReadAll(response.Body)
	return response.StatusCode, body, err
}
