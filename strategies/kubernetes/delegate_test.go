package kubernetes

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"

	"github.com/starlingmesh/starling/discovery"
)

// group is a cluster in which no message is lost.
type group struct {
	mu        sync.Mutex // guards the rest
	receivers map[string]func(string, []byte)
	members   []string
}

type groupMember struct {
	*group
	id string
}

func (s *groupMember) Self() string { return s.id }

func (s *groupMember) Members() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string{s.id}, s.members...)
}

func (s *groupMember) Join(channel string, receive func(string, []byte)) (send func([]byte), leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.receivers[channel+s.id] = receive
	send = func(data []byte) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, id := range s.members {
			if other := s.receivers[channel+id]; other != nil && id != s.id {
				other(s.id, data)
			}
		}
	}
	return send, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.receivers, channel+s.id)
	}
}

// start starts a node. stop ends it and removes it from the members.
func (h *group) start(t *testing.T, c Config, id string) (l *listener, stop func()) {
	t.Helper()
	k, err := New(c, &groupMember{h, id}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	l = &listener{t: t, news: make(chan struct{}, 1), known: map[string]discovery.Candidate{}}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := k.Run(ctx, l); err != nil {
			l.Fail(err)
		}
	}()
	stop = func() {
		h.mu.Lock()
		for i, other := range h.members {
			if other == id {
				h.members = append(h.members[:i:i], h.members[i+1:]...)
				break
			}
		}
		h.mu.Unlock()
		cancel()
		<-done
	}
	t.Cleanup(stop)
	return l, stop
}

func TestTwoOfTwelveNodesWatch(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	var addrs, want []string
	for i := range 12 {
		addrs = append(addrs, ip(i))
		want = append(want, ip(i)+":7827")
	}
	s.apply(sliceOf("cart-a", addrs...))
	c := s.config(EndpointSlices)
	c.Watchers = "2"
	h := &group{receivers: map[string]func(string, []byte){}}
	nodes, stops := map[string]*listener{}, map[string]func(){}
	for i := range 12 {
		id := fmt.Sprint("node-", i)
		nodes[id], stops[id] = h.start(t, c, id)
	}
	for _, l := range nodes {
		l.waitFor(want...) // each node begins with its own watch
	}
	h.mu.Lock()
	for id := range nodes {
		h.members = append(h.members, id)
	}
	h.mu.Unlock()
	waitUntil(t, "two watches", func() bool { return s.watches() == 2 })

	more := func(i int) {
		s.apply(sliceOf(fmt.Sprint("cart-", i), ip(i)))
		want = append(want, ip(i)+":7827")
		for id, l := range nodes {
			if stops[id] != nil {
				l.waitFor(want...)
			}
		}
	}
	more(20)
	for id, l := range nodes {
		l.mu.Lock()
		watches := len(l.failures) > 0
		l.mu.Unlock()
		if watches {
			t.Errorf("%s: %v", id, l.failures)
		}
	}
	for id := range nodes { // also if it is one of the watching nodes
		stops[id]()
		stops[id] = nil
		more(30 + len(want))
		if len(want) > 16 {
			break
		}
	}
	waitUntil(t, "two watches", func() bool { return s.watches() == 2 })
	s.apply(sliceOf("cart-20"))
	for id, l := range nodes {
		if stops[id] != nil {
			l.wait("that the pod is withdrawn", func() bool { _, there := l.known["uid-"+ip(20)]; return !there })
		}
	}
}
