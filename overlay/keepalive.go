package overlay

import (
	"net"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
)

// keepAlive detects broken connections over which nothing is sent.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: time.Second, Count: 3}

// userTimeout extends TCP_USER_TIMEOUT while a connection is idle. Linux lets that option override the count of
// keepalive probes, so a single lost probe would end the connection. A nil value does nothing.
type userTimeout struct {
	set     func(time.Duration)
	unacked time.Duration
	beat    time.Time // all connections share their wake-ups

	mu         sync.Mutex // guards the rest
	isShort    bool
	hasWritten bool // since the last check
}

// beforeWrite is called before each write.
func (u *userTimeout) beforeWrite() {
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.hasWritten = true
	if !u.isShort {
		u.isShort = true
		u.set(u.unacked)
		u.checkLater()
	}
}

// checkLater plans a check. Two of them fit between the last write and the first probe.
func (u *userTimeout) checkLater() {
	time.AfterFunc(time.Until(deadline.Next(time.Now(), u.beat, keepAlive.Idle*2/5)), u.check)
}

func (u *userTimeout) check() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.hasWritten {
		u.hasWritten = false
		u.checkLater()
		return
	}
	u.isShort = false
	u.set(keepAlive.Idle + time.Duration(keepAlive.Count)*keepAlive.Interval)
}
