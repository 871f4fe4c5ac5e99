// Package load is the part of each benchmark application that all systems have in common. It receives orders on standard input,
// makes calls and publishes messages, counts what arrives, and writes one line of JSON per order to standard output.
//
// The applications in Erlang, Python and Node implement some of these orders in their own language.
package load

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/pprof"
	"strconv"
	"strings"
	"time"
)

const (
	// Small is the size of a small payload, in bytes.
	Small = 32
	// Typical is the size of most messages, in bytes.
	Typical = 256
	// All is the target of a call to all nodes, and the topic that all applications subscribe to.
	All = "all"
	// Timed begins the names of the topics whose messages belong into the Inbox. The Counter gets all other messages.
	Timed = "timed"
	// Slow is the topic whose subscriber is slower than its publisher.
	Slow = "slow"
	// Guest is the name of a further application on a node. It has no handlers.
	Guest = "guest"
)

// An Application connects the orders to one system. A function is nil if no workload of the system needs it.
type Application struct {
	// Caller prepares one of several concurrent callers.
	Caller func() (Call, error)
	// Subscribe passes the messages of a topic to receive.
	Subscribe func(ctx context.Context, topic string, receive func([]byte)) error
	// Publish and Cast send a message, and may return before the system has it. Flush waits until it has all.
	Publish, Cast Send
	Flush         func(ctx context.Context) error
	// PublishTraced is Publish with a value for the header HeaderName.
	PublishTraced func(ctx context.Context, topic, header string, payload []byte) error
	// PublishPlain returns when the sidecar or server has the message.
	PublishPlain Send
	// Put writes an entry that all nodes share, or publishes a single message to the topic Timed.
	Put func(ctx context.Context, key string, value []byte) error
	// Delete deletes such an entry.
	Delete func(ctx context.Context, key string) error
	// Watch keeps Members current until ctx ends.
	Watch func(ctx context.Context)

	Members Members
	Inbox   Inbox
	Counter Counter

	callers []Call
	traces  int64                // headers so far
	stops   []context.CancelFunc // of the orders that continue in the background
}

// A Result is the response to an order.
type Result struct {
	Count    int     `json:"count,omitempty"`    // calls that were made, or messages that were sent or have arrived
	Complete int     `json:"complete,omitempty"` // calls with all replies
	Replies  int     `json:"replies,omitempty"`  // to all calls
	P50      float64 `json:"p50_ms,omitempty"`
	Seconds  float64 `json:"seconds,omitempty"` // duration of the calls
	Last     int64   `json:"last,omitempty"`    // when the last message arrived, in nanoseconds since 1970
	Times    []int64 `json:"times,omitempty"`   // when each entry was written or arrived, in nanoseconds since 1970; 0: it did not arrive
	Error    string  `json:"error,omitempty"`
}

// Serve obeys orders until standard input ends.
func (a *Application) Serve(ctx context.Context) error {
	out := json.NewEncoder(os.Stdout)
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		result, err := a.obey(ctx, strings.Fields(in.Text()))
		if err != nil {
			result.Error = err.Error()
		}
		if err := out.Encode(result); err != nil {
			return err
		}
	}
	return nil
}

// obey executes one order. Times are milliseconds, and a missing number is 0. TOPICS are separated by commas.
//
//	ready NODES                                 wait until a call reaches this number of nodes
//	call TARGET REPLIES CALLERS SIZE TIME PAUSE call a node or all nodes again and again, at least once
//	watch                                       follow the member list
//	members COUNT                               wait until it has this many running nodes, and return since when
//	subscribe TOPICS
//	slow TOPIC RATE                             subscribe, and process this many bytes per second
//	flood SIZE PAUSE                            keep publishing to the topic Slow
//	stop                                        cancel the orders slow and flood
//	publish TOPICS RUN SIZE TIME PAUSE MOST     publish messages in which each byte is RUN; MOST 0 is no limit
//	traced TOPICS RUN SIZE TIME PAUSE MOST      the same with a different header on each message
//	plain TOPICS RUN SIZE TIME PAUSE MOST       the same, but wait for the sidecar or server after each message
//	cast NODE RUN SIZE TIME PAUSE MOST          send such messages to one node
//	await RUN COUNT                             wait until this many messages of the run have arrived, or no more arrive
//	put RUN COUNT SIZE PAUSE                    write entries, or publish single messages
//	delete COUNT                                delete these entries
//	steady TOPICS RUN COUNT RATE                publish single messages, this many per second
//	arrived RUN                                 wait for those, and return the time at which each arrived
//	profile FILE                                start a CPU profile; without a file, stop it
func (a *Application) obey(ctx context.Context, words []string) (Result, error) {
	words = append(words, make([]string, 7)...)
	number := func(i int) int {
		n, _ := strconv.Atoi(words[i])
		return n
	}
	ms := func(i int) time.Duration { return time.Duration(number(i)) * time.Millisecond }
	topics := strings.Split(words[1], ",")
	switch words[0] {
	case "ready":
		return Result{}, a.ready(ctx, number(1))
	case "call":
		return a.call(ctx, Request{words[1], number(2), make([]byte, number(4))}, number(3), ms(5), ms(6))
	case "watch":
		go a.Watch(ctx)
		return Result{}, nil
	case "members":
		return a.Members.await(ctx, number(1))
	case "subscribe":
		return Result{}, a.subscribe(ctx, topics)
	case "slow":
		return Result{}, a.slow(a.background(ctx), words[1], number(2))
	case "flood":
		go a.flood(a.background(ctx), number(1), ms(2))
		return Result{}, nil
	case "stop":
		a.stop()
		return Result{}, nil
	case "publish", "traced", "plain", "cast":
		return a.burst(ctx, a.sender(words[0]), burst{topics, number(2), number(3), ms(4), ms(5), number(6)})
	case "steady":
		return a.steady(ctx, topics, number(2), number(3), number(4))
	case "await":
		return a.Counter.await(byte(number(1)), number(2)), nil
	case "put":
		return a.put(ctx, number(1), number(2), number(3), ms(4))
	case "delete":
		return Result{}, a.delete(ctx, number(1))
	case "arrived":
		return Result{Times: a.Inbox.await(number(1))}, nil
	case "profile":
		return Result{}, profile(words[1])
	}
	return Result{}, fmt.Errorf("unknown order: %s", words[0])
}

// Key returns the key of an entry.
func Key(i int) string { return fmt.Sprintf("entry-%06d", i) }

func (a *Application) delete(ctx context.Context, count int) error {
	for i := range count {
		if err := a.Delete(ctx, Key(i)); err != nil {
			return err
		}
	}
	return nil
}

func (a *Application) put(ctx context.Context, run, count, size int, pause time.Duration) (Result, error) {
	r := Result{Count: count}
	var took []time.Duration
	for i, next := 0, time.Now(); i < count; i, next = i+1, next.Add(pause) {
		time.Sleep(time.Until(next))
		key, value := Key(i), numbered(run, i, count, size)
		began := time.Now()
		if err := a.Put(ctx, key, value); err != nil {
			return r, err
		}
		r.Times, took = append(r.Times, began.UnixNano()), append(took, time.Since(began))
	}
	r.P50 = medianMilliseconds(took)
	time.Sleep(pause) // the next order must not compete with the last entry
	return r, nil
}

func profile(path string) error {
	if path == "" {
		pprof.StopCPUProfile()
		return nil
	}
	file, err := os.Create(path) // it stays open until the process exits
	if err != nil {
		return err
	}
	return pprof.StartCPUProfile(file)
}

// Exit ends an application. It prints the error, if there is one.
func Exit(err error) {
	if err != nil && !errors.Is(err, io.EOF) {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}
