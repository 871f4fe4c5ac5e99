//go:build linux && !race

package sock

import (
	"encoding/binary"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/socketdir"
)

func TestABusyUnixSocketDoesNotWakeItsWriter(t *testing.T) {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(socketdir.New(t), "s"), Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialed, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: l.Addr().String(), Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	peer, err := l.AcceptUnix()
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	c, ok := NewTuned(dialed).(*Conn)
	if !ok {
		t.Fatal("not a *Conn")
	}
	defer c.Close()
	waitsForRoom := func() (waits bool) {
		_ = c.raw.Control(func(fd uintptr) { waits = registered(fd) != nil })
		return waits
	}
	if !waitsForRoom() {
		t.Skip("the kernel does not show the registration")
	}
	for range busyFrom {
		if _, err := c.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	if waitsForRoom() {
		t.Error("the runtime still waits for room to write")
	}
	blocked := make(chan error, 1)
	go func() { _, err := c.Write(make([]byte, 4<<20)); blocked <- err }()
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for end := time.Now().Add(time.Minute); !waitsForRoom() && time.Now().Before(end); { // a fast reader would keep the write from blocking
		<-poll.C
	}
	if _, err := io.CopyN(io.Discard, peer, 4<<20); err != nil {
		t.Fatal(err)
	}
	if err := <-blocked; err != nil {
		t.Fatal(err)
	}
	if !waitsForRoom() {
		t.Error("the runtime does not wait for room to write after a write was blocked")
	}
}

func TestTheDataOfAnEventHasTheByteOrderOfTheMachine(t *testing.T) {
	little, big := eventWith(1<<32|2, binary.LittleEndian), eventWith(1<<32|2, binary.BigEndian)
	if little.Fd != 2 || little.Pad != 1 || big.Fd != 1 || big.Pad != 2 {
		t.Errorf("little-endian %+v, big-endian %+v", little, big)
	}
}
