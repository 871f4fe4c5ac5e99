package rawsession

import (
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"github.com/starlingmesh/starling/internal/base/codec"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// A Shortcut belongs to a session whose two ends are in one process. The frames of simple calls take it, and so need
// no encoding and no goroutine that reads them. All other frames use the connection. A nil Shortcut takes no frame.
type Shortcut struct {
	toNode   way[*starlingv1.ClientFrame]
	toClient way[*starlingv1.ServerFrame]
}

// WithShortcut gives the two ends of a connection a Shortcut.
func WithShortcut(a, b net.Conn) (net.Conn, net.Conn) {
	s := &Shortcut{}
	return shortcutConn{a, s}, shortcutConn{b, s}
}

type shortcutConn struct {
	net.Conn
	shortcut *Shortcut
}

// ShortcutOf returns the Shortcut of a connection, or nil.
func ShortcutOf(c net.Conn) *Shortcut {
	with, _ := c.(shortcutConn)
	return with.shortcut
}

// way is one direction. A frame takes it only if all frames in the connection have been processed, so that it overtakes none.
type way[F any] struct {
	unprocessed atomic.Int64

	mu     sync.Mutex // guards handle, also while it runs
	handle func(F)    // nil: the way is closed
}

func (w *way[F]) set(handle func(F)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.handle = handle
}

// pass handles a frame, unless it needs the connection. own replaces what the sender and the receiver must not share, and returns false
// if it does not know the frame.
func (w *way[F]) pass(f F, own func(F) bool) bool {
	if w.unprocessed.Load() != 0 {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.handle == nil || !own(f) {
		return false
	}
	w.handle(f)
	return true
}

// ServeNode sets the function of the node that handles frames. It must not block. When ServeNode returns, the previous one does not run any
// more. nil closes this direction.
func (s *Shortcut) ServeNode(handle func(*starlingv1.ClientFrame)) {
	if s != nil {
		s.toNode.set(handle)
	}
}

// ServeClient is like ServeNode, for the frames that the client handles.
func (s *Shortcut) ServeClient(handle func(*starlingv1.ServerFrame)) {
	if s != nil {
		s.toClient.set(handle)
	}
}

// CountToNode must be called with n before n frames to the node are sent over the connection, and with -n when they have been processed.
func (s *Shortcut) CountToNode(n int) {
	if s != nil {
		s.toNode.unprocessed.Add(int64(n))
	}
}

// CountToClient is like CountToNode, for frames to the client.
func (s *Shortcut) CountToClient(n int) {
	if s != nil {
		s.toClient.unprocessed.Add(int64(n))
	}
}

// PassToNode gives a frame to the node, with copies of its payloads. It returns false if the frame needs the connection.
func (s *Shortcut) PassToNode(f *starlingv1.ClientFrame) bool {
	return s != nil && s.toNode.pass(f, ownClientFrame)
}

// PassToClient gives the first frames to the client, with copies of their payloads. It returns the others, which need the connection.
func (s *Shortcut) PassToClient(frames []*starlingv1.ServerFrame) []*starlingv1.ServerFrame {
	for s != nil && len(frames) > 0 && s.toClient.pass(frames[0], ownServerFrame) {
		frames = frames[1:]
	}
	return frames
}

// ownClientFrame leaves calls with further texts to the encoder, which rejects invalid UTF-8. The client has
// corrected that of content types and errors.
func ownClientFrame(f *starlingv1.ClientFrame) bool {
	switch r, one, all := f.GetReply(), f.GetStart().GetCall(), f.GetStart().GetMulticall(); {
	case !IsUTF8(one.GetMetadata()) || !IsUTF8(all.GetMetadata()):
		return false
	case r != nil:
		ownPayload(r.GetPayload())
		ownPayload(r.GetError().GetDetails())
	case one != nil && utf8.ValidString(one.GetMethod()) && utf8.ValidString(one.GetNode()) && one.GetKey() == nil:
		ownPayload(one.GetPayload())
	case all != nil && utf8.ValidString(all.GetMethod()) && all.GetRolling() == nil && (all.GetTargets() == nil || codec.Size(all.GetTargets()) == 0):
		ownPayload(all.GetPayload())
	default:
		return false
	}
	return true
}

// IsUTF8 reports whether all keys and values are valid UTF-8, so that a frame can carry them.
func IsUTF8(metadata map[string]string) bool {
	for key, value := range metadata {
		if !utf8.ValidString(key) || !utf8.ValidString(value) {
			return false
		}
	}
	return true
}

func ownServerFrame(f *starlingv1.ServerFrame) bool {
	switch r, done := f.GetRequest(), f.GetDone(); {
	case r != nil:
		ownPayload(r.GetPayload())
		r.Metadata = maps.Clone(r.GetMetadata())
	case done.GetCall() != nil:
		ownVerdicts(done.GetCall().GetVerdict())
	case done.GetMulticall() != nil:
		ownVerdicts(done.GetMulticall().GetVerdicts()...)
		ownVerdicts(done.GetMulticall().GetExtra()...)
	default:
		return false
	}
	return true
}

func ownVerdicts(list ...*starlingv1.NodeVerdict) {
	for _, v := range list {
		ownPayload(v.GetPayload())
		ownPayload(v.GetError().GetDetails())
	}
}

// ownPayload replaces the bytes by a copy, because an application may change the bytes that it has sent or received.
func ownPayload(p *starlingv1.Payload) {
	if body, ok := p.GetBody().(*starlingv1.Payload_Data); ok {
		body.Data = append([]byte{}, body.Data...)
	}
}
