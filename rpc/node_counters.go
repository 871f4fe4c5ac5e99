package rpc

import (
	"cmp"
	"slices"

	"github.com/starlingmesh/starling/internal/base/histogram"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Counter identifies a counter.
type Counter struct {
	Name  string // for example "refused" or "verdict"
	Label string // for example an error code or a verdict; never text from outside
}

// CounterValue is the value of a counter since the start.
type CounterValue struct {
	Counter
	Value uint64
}

// countLocked adds one to a counter.
func (s *Service) countLocked(name, label string) { s.counts[Counter{name, label}]++ }

// countManyLocked adds the number of messages of a batch to a counter.
func (s *Service) countManyLocked(name, label string, n int) {
	s.counts[Counter{name, label}] += uint64(n)
}

// countFailedLocked counts the failures of a one-way request that an application has received. Other requests count
// with their result. A lost reply is not a failure, because no caller wants it.
func (s *Service) countFailedLocked(t *task, outcome protocol.Verdict, n int) {
	if t.oneWay && n > 0 && outcome != protocol.Replied && outcome != protocol.ResultLost {
		s.countManyLocked("one_way_failed", outcome.String(), n)
	}
}

// Count adds one to a counter.
func (s *Service) Count(name, label string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.countLocked(name, label)
}

// Refused counts an error of a request and returns it.
func (s *Service) Refused(err *api.Error) *api.Error {
	s.Count("refused", string(err.Reason))
	return err
}

// Counters returns all counters that are not zero, sorted by name and label.
func (s *Service) Counters() []CounterValue {
	s.mu.Lock()
	list := make([]CounterValue, 0, len(s.counts))
	for c, v := range s.counts {
		list = append(list, CounterValue{c, v})
	}
	for verdict, n := range s.verdicts {
		if n > 0 {
			list = append(list, CounterValue{Counter{"verdict", protocol.Verdict(verdict).String()}, n})
		}
		if served := s.served[verdict]; served > 0 {
			list = append(list, CounterValue{Counter{"served", protocol.Verdict(verdict).String()}, served})
		}
		if own := n - s.builtIns[verdict]; own > 0 {
			list = append(list, CounterValue{Counter{"app_verdict", protocol.Verdict(verdict).String()}, own})
		}
	}
	s.mu.Unlock()
	slices.SortFunc(list, func(a, b CounterValue) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Label, b.Label))
	})
	return list
}

// Durations has histograms of how long things took.
type Durations struct {
	Calls     map[histogram.Series]histogram.Histogram // from the start of a call until the result of a node
	Handlers  map[histogram.Series]histogram.Histogram // from the request to a local application until its reply
	Detection histogram.Histogram                      // from the last message of a node until it was known to be down
}

// Durations returns the present histograms.
func (s *Service) Durations() Durations {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Durations{s.callTimes.Read(), s.handlerTimes.Read(), s.detection}
}

// Gauges are the numbers of open calls, connected applications, requests for them, open watches, and bytes in queues.
type Gauges struct {
	Calls, Applications, Requests, Watchers, QueuedBytes int
}

// Gauges returns the present numbers.
func (s *Service) Gauges() Gauges {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := Gauges{Calls: len(s.calls), Applications: len(s.apps), Watchers: s.Members.Watchers()}
	for _, a := range s.apps {
		g.Requests += a.requests.len()
		g.QueuedBytes += a.queuedBytesLocked()
	}
	return g
}

// Overdue describes the requests that had no reply before the deadline of their call, because applications of this node are slow.
type Overdue struct {
	Count uint64 // since the start
	Last  string // method and application of the latest one
}

// Overdue returns the requests without a reply in time.
func (s *Service) Overdue() Overdue {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.overdue
}

// countOverdueLocked counts a request whose deadline has passed.
func (s *Service) countOverdueLocked(t *task) {
	s.overdue = Overdue{s.overdue.Count + 1, t.method + " of the application " + t.app.name}
}

// applications describes the connected applications in the order in which they connected.
func (s *Service) applications() []*starlingv1.Application {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]*starlingv1.Application, len(s.apps))
	for i, a := range s.apps {
		list[i] = &starlingv1.Application{
			Name: a.name, Uid: a.uid, Methods: a.registered.methods, Topics: a.topics.list(namesMax), Groups: a.registered.groups,
			TopicCount: uint32(a.topics.len()),
			Open:       uint32(a.requests.running), Queued: uint32(len(a.requests.waiting)),
			QueuedBytes: uint32(a.queuedBytesLocked()),
		}
	}
	return list
}

func (a *App) queuedBytesLocked() int { return a.requests.bytes + a.inbox.bytes + a.events.Bytes() }
