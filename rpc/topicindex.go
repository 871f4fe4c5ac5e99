package rpc

import (
	"slices"

	"github.com/starlingmesh/starling/rpc/delivery"
)

// topicIndex has the subscribers of this node. Service.mu guards it.
type topicIndex struct {
	apps     map[string][]*App
	byHash   map[delivery.Hash]string // finds the topics that a failed node has sent to
	collided []string                 // topics whose hash was taken
}

func (x *topicIndex) add(a *App, topic string) {
	if x.apps == nil {
		x.apps, x.byHash = map[string][]*App{}, map[delivery.Hash]string{}
	}
	switch hash := delivery.HashOf(topic); {
	case len(x.apps[topic]) > 0:
	case x.byHash[hash] == "":
		x.byHash[hash] = topic
	default:
		x.collided = append(x.collided, topic)
	}
	updateIndex(x.apps, a, nil, []string{topic})
}

func (x *topicIndex) remove(a *App, topic string) {
	updateIndex(x.apps, a, []string{topic}, nil)
	switch hash := delivery.HashOf(topic); {
	case len(x.apps) == 0:
		*x = topicIndex{} // a map does not shrink
	case len(x.apps[topic]) > 0:
	case x.byHash[hash] == topic:
		delete(x.byHash, hash)
	default:
		x.collided = slices.DeleteFunc(x.collided, func(other string) bool { return other == topic })
	}
}

// in returns the topics with a subscriber in a set that is not all addresses.
func (x *topicIndex) in(set delivery.AddressSet) []string {
	topics := slices.DeleteFunc(slices.Clone(x.collided), func(topic string) bool { return !set.Has(topic) })
	for hash := range set.Hashes() {
		if topic := x.byHash[hash]; topic != "" {
			topics = append(topics, topic)
		}
	}
	return topics
}

// updateIndex removes the application from the lists of the old names and adds it to those of the new ones. It replaces the
// lists, because an application can be detached while another function iterates over one of them.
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
