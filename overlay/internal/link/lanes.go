package link

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Turns in a queue are not enough, because a frame also waits behind all that the kernel has accepted. So heavy traffic
// moves to a lane, and light traffic stays away from it.

// pipeFor returns the connection for a frame. The caller holds mu.
func (l *Link) pipeFor(key flowKey, size int) *pipe {
	main := l.pipes[0]
	switch {
	case key.isOnMain, l.isLight(key, size):
		return main
	case l.startsEarly(size):
		if l.early >= bulkFrom/2 {
			l.lane() // so that it is open when it is needed
		}
		return main
	}
	l.hasPayloads = l.hasPayloads || size >= bulkFrom
	return l.lane()
}

// isLight reports whether a message of a topic avoids a lane with payloads. A stream that has had a long message or a
// backlog stays on the lane for good, because each change of connection could mix up its order. The caller holds mu.
func (l *Link) isLight(key flowKey, size int) bool {
	if key.stream == protocol.DirStream || l.isHeavy[key.stream] { // other flows have no stream
		return false
	}
	if size < bulkFrom && !l.hasPayloads {
		return false
	}
	isHeavy := size >= bulkFrom || l.bulk.waitingIn(key) > 0 || l.pipes[0].waitingIn(key) >= bulkFrom
	l.isHeavy[key.stream] = isHeavy
	return !isHeavy
}

// waitingIn returns the number of bytes that one flow has in the queue.
func (p *pipe) waitingIn(key flowKey) (bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f := p.q.flows.byKey[key]; f != nil {
		for _, frame := range f.frames {
			bytes += frame.size()
		}
	}
	return bytes
}

// lane returns the connection for large frames. It opens one, unless the peer has done so. The caller holds mu.
func (l *Link) lane() *pipe {
	switch {
	case l.bulk != nil:
	case len(l.pipes) > 1:
		l.bulk = l.pipes[1]
	default:
		l.bulk = l.newPipe()
		lane := l.bulk
		l.Panics.Go(&l.running, func() { l.openLane(lane) })
	}
	return l.bulk
}

// startsEarly reports whether a frame for the lane uses the main connection instead, because no lane is open yet.
// Otherwise the first broadcast would wait for a handshake at each hop, and each link that replaces a lost one would
// cost up to three. This is only for a few short frames, and only while none waits for the lane.
// A later frame can overtake them, and the receiver of a broadcast restores the order. The caller holds mu.
func (l *Link) startsEarly(size int) bool {
	if l.early+size >= bulkFrom || slices.Contains(l.pipes, l.bulk) {
		l.early = bulkFrom
		return false
	}
	l.early += size
	return true
}

// openLane opens an additional connection. If that fails, its frames and all further large frames use the main
// connection, after all other frames, to keep their order.
func (l *Link) openLane(lane *pipe) {
	c, in, err := l.host.OpenLane(l)
	if err == nil {
		if l.attach(lane, c, in) {
			return
		}
		c.Close(true)
		err = errLanes
	}
	l.log.Info("cannot open an additional connection for large messages; they share the main connection", "peer", l.Peer.Name, "addr", l.Addr, "err", err)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shareMain()
}

// shareMain moves the large frames to the main connection, if the additional connection is not open. The caller holds
// mu.
func (l *Link) shareMain() {
	lane := l.bulk
	if lane == nil || slices.Contains(l.pipes, lane) {
		return
	}
	main := l.pipes[0]
	l.bulk = main
	main.mu.Lock()
	lane.mu.Lock()
	main.q.moveBulk(&lane.q)
	lane.mu.Unlock()
	main.mu.Unlock()
	main.poke()
}
