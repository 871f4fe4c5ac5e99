package main

import (
	"testing"
	"time"
)

func TestAPacketIsDelayedByTheRegionsOfItsAddresses(t *testing.T) {
	for nodes, want := range map[[2]byte]int{{1, 4}: 0, {1, 2}: 15, {30, 1}: 65, {2, 30}: 75} {
		packet := []byte{15: nodes[0], 19: nodes[1]}
		if got := regions.oneWay(packet); got != time.Duration(want)*time.Millisecond {
			t.Errorf("a packet between the nodes %v takes %v, want %d ms", nodes, got, want)
		}
	}
}
