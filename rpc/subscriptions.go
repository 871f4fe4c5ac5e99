package rpc

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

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
	updateIndex(a.svc.topics, a, []string{topic}, nil)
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
