package local

import (
	"bufio"
	"fmt"
	"net/http"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/typepb"

	"github.com/starlingmesh/starling/rpc/api/rawsession"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// firstFrames opens a session with additional HTTP headers, and returns the first message of the sidecar.
func (s *sidecar) firstFrames(headers string, hello *starlingv1.Hello) []*starlingv1.ServerFrame {
	s.t.Helper()
	conn, err := dial(s.limit(), s.socket)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: localhost\r\n%sConnection: Upgrade\r\nUpgrade: starling-session\r\n\r\n", rawsession.Path, headers)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		s.t.Fatal(err)
	}
	_ = response.Body.Close()
	session, first := rawsession.New(conn, 1<<20), &starlingv1.SessionResponse{}
	if err := session.Send(&starlingv1.SessionRequest{Frames: []*starlingv1.ClientFrame{{Frame: &starlingv1.ClientFrame_Hello{Hello: hello}}}}); err != nil {
		s.t.Fatal(err)
	}
	if err := session.Recv(first); err != nil {
		s.t.Fatal(err)
	}
	return first.GetFrames()
}

const goAgent = "User-Agent: Go-http-client/1.1\r\n"

func TestTheFirstGoLibraryReadsAGoodbyeAndTheSecondAWelcome(t *testing.T) {
	frames := newSidecar(t).firstFrames(goAgent, &starlingv1.Hello{Application: "a", Requests: 64})
	if len(frames) != 2 || frames[0].GetMembers() == nil || frames[0].GetMembers().GetId() != 0 || frames[1].GetWelcome() == nil {
		t.Fatalf("got %v", frames)
	}
	encoded, err := proto.Marshal(frames[0].GetMembers())
	if err != nil {
		t.Fatal(err)
	}
	var goodbye typepb.Field // like the Goodbye of the first library, it has a number in field 3; it does not know text in field 2
	if err := proto.Unmarshal(encoded, &goodbye); err != nil {
		t.Fatal(err)
	}
	if text := string(goodbye.ProtoReflect().GetUnknown()); goodbye.GetNumber() != 9 || text != "\x12\x67"+upgradeText {
		t.Errorf("code %d, field 2 %q", goodbye.GetNumber(), text)
	}
}

func TestOtherClientsGetTheWelcomeFirst(t *testing.T) {
	s, library := newSidecar(t), &starlingv1.Hello{Application: "a", Requests: 64}
	for name, frames := range map[string][]*starlingv1.ServerFrame{
		"Python and Node":  s.firstFrames("", library),
		"an http.Client":   s.firstFrames(goAgent+"Accept-Encoding: gzip\r\n", library),
		"a shorter Hello":  s.firstFrames(goAgent, &starlingv1.Hello{Application: "a"}),
		"a longer Hello":   s.firstFrames(goAgent, &starlingv1.Hello{Application: "a", Requests: 1, MessageMax: 1 << 20}),
		"another Go agent": s.firstFrames("User-Agent: starling-go\r\n", library),
	} {
		if len(frames) != 1 || frames[0].GetWelcome() == nil {
			t.Errorf("%s: got %v", name, frames)
		}
	}
}
