package links

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestPingsOfThePeerNeverMakeAMessageSeemYounger(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	began := time.Unix(1000, 0)
	for _, drift := range []time.Duration{-990, 0, 990} { // millionths
		peerClock := func(at time.Duration) time.Duration { return time.Hour + at + at*drift/1e6 }
		table := Table{started: began, clocks: map[protocol.LinkID]*clock{1: {}}}
		table.Measured(began, 1, time.Microsecond, -time.Hour)
		for sent := time.Second; sent < time.Minute; sent += time.Second {
			passed := peerClock(sent) - peerClock(sent-time.Second) // since a Pong without a delay
			ping := protocol.Ping{Sent: peerClock(sent), YourClock: sent - time.Second + passed - passed/protocol.DriftPer}
			delay := time.Duration(rng.Int64N(int64(300 * time.Millisecond)))
			now := began.Add(sent + delay)
			table.Pinged(now, 1, ping)
			if age := table.Age(now, 1, ping.Sent); age < delay || age > delay+3*time.Millisecond {
				t.Fatalf("drift %d, after %v: a message of the age %v seems %v old", drift, sent, delay, age)
			}
		}
	}
}
