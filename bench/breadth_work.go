package main

import (
	"cmp"

	"github.com/starlingmesh/starling/bench/features"
)

// A job makes the operations of one case on one stage.
type job struct {
	caller   agent
	handlers []agent
	run      func(operations int) error // returns when all of them have had their effect
}

// A preparation starts the agents of a case, and creates the items of the stage. The job is valid only if the stage has
// not failed.
type preparation func(s *stage, c featureCase) job

// The caller is on the first node, and the handlers are on the others.
const (
	callerNode = 0
	stageNodes = 3
)

var handlerNodes = []int{1, 2}

const (
	mainBucket  = "main"
	otherBucket = "other"
	fewEntries  = 20
)

// repeating returns a job that repeats one order.
func repeating(caller agent, handlers []agent, order features.Order) job {
	return job{caller, handlers, func(operations int) error {
		order.Count = operations
		return caller.obey(order)
	}}
}

func calling(s *stage, c featureCase) job {
	name := string(c.way.handlers)
	handler := s.agent(c.way.handlers, handlerNodes[0])
	s.once(handler, s.order("serve", name, features.Small, 1, 0))
	return repeating(s.agent(c.way.caller, callerNode), []agent{handler}, s.order("call", name, c.value, 0, 0))
}

// multicalling spreads the workers over the nodes. Without a count, each has one.
func multicalling(s *stage, c featureCase) job {
	name := string(c.way.handlers)
	workers := cmp.Or(s.count, len(handlerNodes))
	handlers := s.handlers(c.way, s.order("serve", name, features.Small, workers/len(handlerNodes), 0))
	return repeating(s.agent(c.way.caller, callerNode), handlers, s.order("multicall", name, c.value, 0, workers))
}

// sending prepares messages without a reply.
func sending(send, listen string) preparation {
	return func(s *stage, c featureCase) job {
		name := string(c.way.handlers)
		handlers := s.handlers(c.way, s.order(listen, name, features.Small, 1, 0))
		caller := s.agent(c.way.caller, callerNode)
		return job{caller, handlers, func(operations int) error {
			s.tell(caller, s.order(send, name, c.value, operations, 0))
			if send == "burst" {
				s.tell(caller, s.order("flush", name, c.value, 1, 0))
			}
			for _, handler := range handlers {
				s.tell(handler, s.order("await", name, c.value, operations, 0))
			}
			return s.failed
		}}
	}
}

func listingMembers(s *stage, c featureCase) job {
	return repeating(s.agent(c.way.caller, callerNode), nil, s.order("members", "all", c.value, 0, stageNodes))
}

// adding prepares an operation that adds a name to those that exist.
func adding(operation string) preparation {
	return func(s *stage, c featureCase) job {
		caller := s.agent(c.way.caller, callerNode)
		order := s.order(operation, string(c.way.caller), c.value, s.count, 0)
		s.tell(caller, order)
		return job{caller: caller, run: func(operations int) error {
			order.First += order.Count
			order.Count = operations
			return caller.obey(order)
		}}
	}
}

// writing returns a job that overwrites the entries of the main bucket, one after the other.
func writing(s *stage, writer agent, value features.Value, entries int) job {
	s.fill(mainBucket, value, entries)
	return job{caller: writer, run: func(operations int) error {
		s.put(writer, s.order("put", mainBucket, value, operations, entries))
		return s.failed
	}}
}

func putting(s *stage, c featureCase) job {
	return writing(s, s.agent(c.way.caller, callerNode), c.value, s.count)
}

func reading(operation string) preparation {
	return func(s *stage, c featureCase) job {
		s.fill(mainBucket, c.value, s.count)
		return repeating(s.agent(c.way.caller, callerNode), nil, s.order(operation, mainBucket, c.value, 0, s.count))
	}
}

// watching lets an agent in Go write on another node. The watcher counts as the handler.
func watching(s *stage, c featureCase) job {
	writes := writing(s, s.agent(inGo, handlerNodes[0]), c.value, s.count)
	watcher := s.agent(c.way.caller, callerNode)
	s.watch(watcher, mainBucket, 1, s.count)
	return job{writes.caller, []agent{watcher}, func(operations int) error {
		// A watcher can miss the first of two changes to a key, so each part changes a key at most once.
		for left := operations; left > 0; left -= s.count {
			part := min(left, s.count)
			if err := writes.run(part); err != nil {
				return err
			}
			s.tell(watcher, s.order("await", mainBucket, c.value, part, 0))
		}
		return s.failed
	}}
}

func listingBesideBucket(s *stage, c featureCase) job {
	s.fill(otherBucket, c.value, s.count)
	s.fill(mainBucket, c.value, fewEntries)
	return repeating(s.agent(c.way.caller, callerNode), nil, s.order("list", mainBucket, c.value, 0, fewEntries))
}

func puttingBesideMirrors(s *stage, c featureCase) job {
	s.fill(otherBucket, c.value, fewEntries)
	s.watch(s.agent(inGo, callerNode), otherBucket, s.count, fewEntries)
	return writing(s, s.agent(c.way.caller, callerNode), c.value, fewEntries)
}

// puttingBesideAwait fills the main bucket while the request waits already.
func puttingBesideAwait(s *stage, c featureCase) job {
	s.fill(otherBucket, c.value, fewEntries)
	s.watch(s.agent(inHTTP, callerNode), otherBucket, 1, fewEntries)
	return writing(s, s.agent(c.way.caller, callerNode), c.value, s.count)
}
