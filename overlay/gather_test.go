package overlay

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/link"
)

func overPipe() (c *tcpConn, other net.Conn) {
	here, there := net.Pipe()
	return &tcpConn{Conn: here, sock: here, stall: time.Second, in: new(atomic.Uint64), out: new(atomic.Uint64), trusted: true}, there
}

func TestGatheredRecordsEachHaveTheTimeOfOneWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, other := overPipe()
		flush := func() error {
			c.gather()
			for range 4 {
				_, _ = c.Write(make([]byte, link.Record))
			}
			return c.flush()
		}
		go func() {
			for range 4 {
				time.Sleep(c.stall * 9 / 10)
				_, _ = io.ReadFull(other, make([]byte, link.Record))
			}
		}()
		if err := flush(); err != nil {
			t.Errorf("with a slow reader: %v", err)
		}
		began := time.Now()
		if err := flush(); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) > c.stall*11/10 {
			t.Errorf("without a reader: %v after %v", err, time.Since(began))
		}
	})
}

func TestReadingAheadKeepsTheOrderAndNoBlock(t *testing.T) {
	c, other := overPipe()
	sent := make([]byte, 300_000)
	for i := range sent {
		sent[i] = byte(i % 251)
	}
	go func() {
		_, _ = other.Write(sent)
		_ = other.Close()
	}()
	var got []byte
	ahead := false
	for p := make([]byte, link.Record); !c.ended; {
		n, _ := c.Read(p)
		got, ahead = append(got, p[:n]...), ahead || c.block != nil
	}
	if !bytes.Equal(got, sent) || !ahead || c.block != nil {
		t.Errorf("read %d of %d bytes; read ahead: %v; keeps %d bytes", len(got), len(sent), ahead, cap(c.block))
	}
}
