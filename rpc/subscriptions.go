package rpc

import (
	"slices"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/codec"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// topicsMax is the maximum number of topics of one application.
const topicsMax = 250_000

// topicCost returns the memory for a subscription, in bytes.
func topicCost(topic string) int { return 144 + len(topic) }

// streams is a set of broadcast streams. Bit i stands for stream i.
type streams uint32

const allStreams streams = 1<<protocol.Streams - 1

// subscriptions has the topics of an application, by stream. A value is true until the topic has had an event.
type subscriptions [protocol.Streams]map[string]bool

func (s *subscriptions) has(topic string) bool {
	_, ok := s[protocol.TopicStream(topic)][topic]
	return ok
}

func (s *subscriptions) len() (n int) {
	for _, topics := range s {
		n += len(topics)
	}
	return n
}

// streams returns the streams that have a topic.
func (s *subscriptions) streams() (set streams) {
	for i, topics := range s {
		if len(topics) > 0 {
			set |= 1 << i
		}
	}
	return set
}

// list returns up to most topics, sorted.
func (s *subscriptions) list(most int) (names []string) {
	for _, topics := range s {
		for topic := range topics {
			if len(names) == most {
				break
			}
			names = append(names, topic)
		}
	}
	slices.Sort(names)
	return names
}

func (a *App) subscribe(topic string) {
	if a.topics.has(topic) {
		return
	}
	stream := protocol.TopicStream(topic)
	if a.topics[stream] == nil {
		a.topics[stream] = map[string]bool{}
	}
	a.topics[stream][topic], a.covered = true, 0
	a.memory.Add(topicCost(topic))
	updateIndex(a.svc.topics, a, nil, []string{topic})
}

func (a *App) unsubscribe(topic string) {
	if !a.topics.has(topic) {
		return
	}
	stream := protocol.TopicStream(topic)
	if delete(a.topics[stream], topic); len(a.topics[stream]) == 0 {
		a.topics[stream] = nil
	}
	a.memory.Give(topicCost(topic))
	updateIndex(a.svc.topics, a, []string{topic}, nil)
	if len(a.svc.topics) == 0 {
		a.svc.topics = map[string][]*App{} // a map does not shrink
	}
}

// setTopics replaces all subscriptions.
func (a *App) setTopics(names []string) {
	wanted := make(map[string]bool, len(names))
	for _, topic := range names {
		wanted[topic] = true
		a.subscribe(topic)
	}
	for _, topics := range a.topics {
		for topic := range topics {
			if !wanted[topic] {
				a.unsubscribe(topic)
			}
		}
	}
}

// checkTopic returns an error if the application may not subscribe to a topic.
func (a *App) checkTopic(topic string) *api.Error {
	if wrong := api.CheckName(topic); wrong != "" {
		return api.Errorf(api.BadRequest, "topics: %.40q %s", topic, wrong)
	}
	if denied := a.svc.cfg.Permit.Serve(a.uid, topic); denied != nil {
		return api.Errorf(api.NotAllowed, "%v", denied)
	}
	return nil
}

// checkRoom returns an error if the application cannot have total topics, or the memory for the new ones among names. Subscriptions
// leave half of the memory for calls.
func (a *App) checkRoom(total int, names ...string) *api.Error {
	if total > topicsMax {
		return api.Errorf(api.TooManyHandlers, "the application would have %d topics; the maximum is %d", total, topicsMax)
	}
	cost := 0
	for _, topic := range names {
		if !a.topics.has(topic) {
			cost += topicCost(topic)
		}
	}
	if cost > 0 && !a.memory.Begin(cost) {
		return api.Errorf(api.Overloaded, "no memory for more topics: %v", a.memory)
	}
	a.memory.Give(cost)
	return nil
}

// changeTopics handles the frame Subscribe.
func (a *App) changeTopics(f *starlingv1.Subscribe) {
	s, r := a.svc, &starlingv1.Registered{Id: f.GetId()}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch n := max(len(f.GetAdd()), len(f.GetRemove())); {
	case a.gone != nil:
		return
	case n > namesMax:
		s.count("refused", string(api.BadRequest))
		r.Failure = api.Errorf(api.BadRequest, "Subscribe has %d topics; the maximum for one frame is %d", n, namesMax).Failure()
	default:
		before := a.topics.streams()
		for _, topic := range f.GetRemove() {
			a.unsubscribe(topic)
		}
		for _, topic := range f.GetAdd() {
			if err := a.addTopic(topic, f.GetResume()); err != nil {
				s.count("refused", string(err.Reason))
				r.Refused = append(r.Refused, &starlingv1.RefusedTopic{Topic: topic, Failure: err.Failure()})
			}
		}
		if a.topics.streams() != before {
			s.announce()
		}
	}
	s.afterJoining(f.GetAdd(), f.GetResume(), func() {
		if r.GetId() != 0 {
			a.put(item{frame: &starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Registered{Registered: r}}, size: 4*frameSize + codec.Size(r)})
		}
	})
}

func (a *App) addTopic(topic string, resume bool) *api.Error {
	if !a.topics.has(topic) {
		if err := a.checkTopic(topic); err != nil {
			return err
		}
		if err := a.checkRoom(a.topics.len()+1, topic); err != nil {
			return err
		}
		a.subscribe(topic)
	}
	if resume {
		a.addEvent(&starlingv1.Event{Topic: topic, Gap: 1, Reason: "the connection to the sidecar was lost; messages may have been missed"})
	}
	return nil
}

// updateIndex removes the application from the lists of the old names and adds it to those of the new ones. It replaces the lists,
// because an application can be detached while another function iterates over one of them.
func updateIndex(index map[string][]*App, a *App, old, names []string) {
	for _, n := range old {
		rest := slices.DeleteFunc(slices.Clone(index[n]), func(b *App) bool { return b == a })
		if len(rest) == 0 {
			delete(index, n)
		} else {
			index[n] = rest
		}
	}
	for _, n := range names {
		index[n] = append(slices.Clip(index[n]), a)
	}
}
