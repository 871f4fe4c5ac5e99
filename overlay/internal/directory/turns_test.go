package directory

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// The pings of releases up to 0.8.0 lack YourClock, so only a node's own pings compare the clocks.
func TestOnlyAPeerWhosePingsCompareTheClocksGetsATurn(t *testing.T) {
	const rounds = 5 * turnPings
	if own := countOwnPings(rounds, 0); own < rounds {
		t.Errorf("%d pings to an older peer, want %d", own, rounds)
	}
	if own := countOwnPings(rounds, time.Minute); own > rounds/2 {
		t.Errorf("%d pings to a current peer, want at most %d", own, rounds/2)
	}
}

// countOwnPings returns how many pings a node sends to a peer that pings in each round.
func countOwnPings(rounds int, yourClock time.Duration) int {
	const stepsPerRound = 100
	d := newDirectory(idOf(0), nil)
	out := &protocol.Out{}
	d.NeighborUp(noon, 1, protocol.PeerInfo{ID: idOf(1)}, out)
	now := noon
	count := 0
	for step := range rounds * stepsPerRound {
		for _, ping := range sentIn[protocol.Ping](out) {
			count++
			d.Receive(now, 1, idOf(1), protocol.Pong{Seq: ping.Seq, Echo: ping.Sent, Digest: d.digest}, out)
		}
		if step%stepsPerRound == 0 {
			d.Receive(now, 1, idOf(1), protocol.Ping{Digest: d.digest, YourClock: yourClock}, out)
		}
		now, out = wait(d, now, d.cfg.PingEvery/stepsPerRound)
	}
	return count
}
