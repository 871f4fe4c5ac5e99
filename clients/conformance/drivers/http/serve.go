package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"
)

// server serves methods and topics with Poll and Respond.
type server struct {
	api                     *api
	show                    func(object)
	methods, topics, groups object // the values of methods are the `handle` commands
	tags                    any
	declared                []string // the methods for all applications
	jobs                    []string // the methods for one application
	recoveries              object   // by method

	mu    sync.Mutex // guards lease, also while a new one is requested
	lease string
}

// start waits for the sidecar, registers everything, and serves in the background.
func (s *server) start(ctx context.Context) (object, error) {
	status, err := s.api.post(ctx, "MembershipService/GetStatus", object{})
	for ; errors.Is(err, errNoSidecar); status, err = s.api.post(ctx, "MembershipService/GetStatus", object{}) {
		<-time.After(retryInterval)
	}
	if err == nil && len(s.methods)+len(s.topics) > 0 {
		var response object
		if response, err = s.register(ctx); err == nil {
			go s.serve(context.WithoutCancel(ctx), response)
		}
	}
	return object{"node": field(status, "self", "name")}, err
}

// retryInterval is the pause between two attempts to reach the sidecar.
const retryInterval = 50 * time.Millisecond

// leaseKeep is how long the sidecar keeps the methods and topics of a driver that was killed between two polls. The default is as long
// as a scenario waits.
const leaseKeep = 20 * time.Second

// register sends the first Poll, and repeats it until there is a sidecar.
func (s *server) register(ctx context.Context) (object, error) {
	for {
		s.mu.Lock()
		response, err := s.api.post(ctx, "RpcService/Poll", object{
			"methods": slices.Collect(maps.Keys(s.methods)), "topics": slices.Collect(maps.Keys(s.topics)), "groups": slices.Collect(maps.Keys(s.groups)),
			"tags": s.tags, "wait": "1ms", "keep": leaseKeep.String(), "for_all_applications": s.declared,
			"for_one_application": s.jobs, "recover": s.recoveries,
		})
		s.lease, _ = response["lease"].(string)
		s.mu.Unlock()
		var rejected *apiError
		if err == nil || errors.As(err, &rejected) && rejected.code != "SHUTTING_DOWN" {
			return response, err
		}
		<-time.After(retryInterval)
	}
}

// release gives the lease back, so that the node stops serving at once. The program must exit afterwards.
func (s *server) release(ctx context.Context) {
	s.mu.Lock() // for good, so that serve does not register again
	if s.lease != "" {
		_, _ = s.api.post(ctx, "RpcService/Poll", object{"lease": s.lease, "release": true}) // the scenario may have killed the sidecar
	}
}

// serve processes a response of Poll and sends the next Poll, without end.
func (s *server) serve(ctx context.Context, response object) {
	for {
		if request, ok := response["request"].(object); ok {
			go s.handle(ctx, request)
		}
		if event, ok := response["event"].(object); ok {
			s.receive(ctx, event)
		}
		s.mu.Lock()
		lease := s.lease
		s.mu.Unlock()
		var err error
		if response, err = s.api.post(ctx, "RpcService/Poll", object{"lease": lease}); err == nil {
			continue
		}
		// The sidecar was restarted. The lease is unknown now, and messages may have been missed.
		if response, err = s.register(ctx); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return
		}
		for topic := range s.topics {
			s.show(object{"saw": "gap", "topic": topic})
		}
	}
}

// handle serves one request.
func (s *server) handle(ctx context.Context, r object) {
	method, _ := r["method"].(string)
	behavior, _ := s.methods[method].(object)
	s.show(object{"saw": "request", "method": method, "value": value(r["payload"]), "caller": r["caller"], "metadata": r["metadata"]})
	if r["one_way"] == true || behavior["wait"] == true {
		return
	}
	if delay, ok := behavior["delay"].(float64); ok {
		<-time.After(time.Duration(delay * float64(time.Second)))
	}
	reply := object{"id": r["id"], "payload": r["payload"]}
	if fixed, ok := behavior["reply"]; ok {
		reply["payload"] = payload(fixed)
	}
	if failed, ok := behavior["error"]; ok {
		reply = object{"id": r["id"], "error": failed}
	}
	s.respond(ctx, reply)
}

// receive processes one message of a topic.
func (s *server) receive(ctx context.Context, e object) {
	if gap, _ := e["gap"].(float64); gap > 0 {
		s.show(object{"saw": "gap", "topic": e["topic"]})
		return
	}
	s.show(object{"saw": "event", "topic": e["topic"], "value": value(e["payload"]), "origin": e["origin"]})
	if id, _ := e["id"].(float64); id != 0 { // the sender waits
		s.respond(ctx, object{"id": id, "payload": object{}})
	}
}

func (s *server) respond(ctx context.Context, reply object) {
	s.mu.Lock()
	lease := s.lease
	s.mu.Unlock()
	if _, err := s.api.post(ctx, "RpcService/Respond", object{"lease": lease, "reply": reply}); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

// unsubscribe ends the subscription to a topic: a Poll with a shorter list replaces the earlier one.
func (s *server) unsubscribe(ctx context.Context, topic string) error {
	delete(s.topics, topic)
	s.mu.Lock()
	lease := s.lease
	s.mu.Unlock()
	response, err := s.api.post(ctx, "RpcService/Poll", object{"lease": lease, "topics": slices.Collect(maps.Keys(s.topics)), "wait": "1ms"})
	if event, ok := response["event"].(object); ok {
		s.receive(ctx, event)
	}
	return err
}
