package rawsession_test

import (
	"net"
	"testing"

	"github.com/starlingmesh/starling/rpc/api/rawsession"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func newShortcut() *rawsession.Shortcut {
	end, _ := rawsession.WithShortcut(net.Pipe())
	return rawsession.ShortcutOf(end)
}

func TestAShortcutOvertakesNoFrameToTheNode(t *testing.T) {
	s, handled := newShortcut(), 0
	reply := &starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Reply{Reply: &starlingv1.Reply{}}}
	s.ServeNode(func(*starlingv1.ClientFrame) { handled++ })
	s.CountToNode(1)
	if s.PassToNode(reply) {
		t.Error("a reply has overtaken a message in the connection")
	}
	s.CountToNode(-1)
	if !s.PassToNode(reply) {
		t.Error("a reply needs the connection, although that is empty")
	}
	s.ServeNode(nil)
	if s.PassToNode(reply) || handled != 1 {
		t.Errorf("a closed shortcut takes a reply, or %d were handled instead of 1", handled)
	}
}

func TestAShortcutOvertakesNoFrameToTheClient(t *testing.T) {
	s, handled := newShortcut(), 0
	request := &starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Request{Request: &starlingv1.Request{}}}
	event := &starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Event{Event: &starlingv1.Event{}}}
	s.ServeClient(func(*starlingv1.ServerFrame) { handled++ })
	if rest := s.PassToClient([]*starlingv1.ServerFrame{request, event, request}); len(rest) != 2 || handled != 1 {
		t.Errorf("%d frames were handled and %d are left, want 1 and 2", handled, len(rest))
	}
	s.CountToClient(1)
	if rest := s.PassToClient([]*starlingv1.ServerFrame{request}); len(rest) != 1 || handled != 1 {
		t.Error("a request has overtaken a message in the connection")
	}
}
