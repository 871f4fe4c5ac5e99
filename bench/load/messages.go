package load

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// HeaderName is the name of the header that differs in each message of the order traced.
const HeaderName = "traceparent"

// A Send sends one message to a topic or a node.
type Send func(ctx context.Context, to string, payload []byte) error

// sender returns the function with which an order sends its messages.
func (a *Application) sender(order string) Send {
	switch order {
	case "cast":
		return a.Cast
	case "plain":
		return a.PublishPlain
	case "traced":
		return func(ctx context.Context, topic string, payload []byte) error {
			a.traces++
			trace := strconv.FormatInt(1e15+a.traces, 10) // 16 digits
			return a.PublishTraced(ctx, topic, "00-0af7651916cd43dd"+trace+"-b7ad6b7169203331-00", payload)
		}
	}
	return a.Publish
}

func (a *Application) subscribe(ctx context.Context, topics []string) error {
	for _, topic := range topics {
		receive := a.Counter.Add
		if strings.HasPrefix(topic, Timed) {
			receive = a.Inbox.Add
		}
		if err := a.Subscribe(ctx, topic, receive); err != nil {
			return err
		}
	}
	return nil
}

// A burst is a stream of equal messages, which go to the destinations in turn.
type burst struct {
	to            []string
	run, size     int
	during, pause time.Duration
	most          int // 0: no limit
}

func (a *Application) burst(ctx context.Context, send Send, b burst) (Result, error) {
	payload := bytes.Repeat([]byte{byte(b.run)}, b.size)
	step := 1 // messages between two readings of the clock, which takes about as long as to send a small one
	if b.size <= Typical && b.pause == 0 {
		step = 100
	}
	count, most := 0, cmp.Or(b.most, math.MaxInt)
	for began := time.Now(); time.Since(began) < b.during && count < most; time.Sleep(b.pause) {
		for range step {
			if err := send(ctx, b.to[count%len(b.to)], payload); err != nil {
				return Result{}, err
			}
			count++
		}
	}
	return Result{Count: count}, a.Flush(ctx)
}

// steady publishes at a fixed rate. It reports when each message was due, so a publisher that falls behind adds to the
// latency.
func (a *Application) steady(ctx context.Context, topics []string, run, count, rate int) (Result, error) {
	interval, began := time.Second/time.Duration(rate), time.Now()
	ticks, err := ticker(interval)
	if err != nil {
		return Result{}, err
	}
	defer func() { _ = ticks.Close() }()
	r := Result{Count: count}
	var tick [8]byte
	for i := range count {
		due := began.Add(time.Duration(i+1) * interval)
		for err == nil && time.Now().Before(due) {
			_, err = ticks.Read(tick[:])
		}
		err = errors.Join(err, a.Publish(ctx, topics[i%len(topics)], numbered(run, i, count, Typical)))
		if err != nil {
			return Result{}, err
		}
		r.Times = append(r.Times, due.UnixNano())
	}
	err = a.Flush(ctx)
	time.Sleep(50 * time.Millisecond) // the long result must not compete with the last messages
	return r, err
}

// ticker returns a file that becomes readable after each interval (timerfd_create(2)). In an idle process, the timers
// of Go have steps of a millisecond, so the messages would leave in groups.
func ticker(interval time.Duration) (*os.File, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("create a timer: %w", err)
	}
	every := unix.NsecToTimespec(interval.Nanoseconds())
	err = unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: every, Interval: every}, nil)
	return os.NewFile(uintptr(fd), "ticker"), err
}

// background returns a context that the order stop cancels.
func (a *Application) background(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	a.stops = append(a.stops, cancel)
	return ctx
}

func (a *Application) stop() {
	for _, cancel := range a.stops {
		cancel()
	}
	a.stops = nil
}

// slow subscribes to a topic, and processes this many bytes per second.
func (a *Application) slow(ctx context.Context, topic string, rate int) error {
	return a.Subscribe(ctx, topic, func(m []byte) {
		if ctx.Err() == nil {
			time.Sleep(time.Duration(len(m)) * time.Second / time.Duration(rate))
		}
	})
}

// flood publishes to the topic Slow until ctx ends.
func (a *Application) flood(ctx context.Context, size int, pause time.Duration) {
	for payload := make([]byte, size); ctx.Err() == nil; time.Sleep(pause) {
		if err := a.Publish(ctx, Slow, payload); err != nil && ctx.Err() == nil {
			Exit(err)
		}
	}
}
