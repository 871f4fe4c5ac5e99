package local

import (
	"net/http"

	"google.golang.org/protobuf/encoding/protowire"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The Go client library of the release 976aa8e has other field numbers, and would get empty results without an error. It opens a
// session with the same bytes as the library of the release b8cfa92, so the sidecar cannot distinguish them. Instead it sends both
// a frame before the Welcome that they read differently. Field 8 of ServerFrame is a Goodbye for the first, whose Dial then fails
// with the text. For the second it is a MembersUpdate of a call that does not exist, which it ignores. No other client gets the frame.

// upgradeText is the message of the Goodbye. It must also be a valid WatchMembersResponse: "r" is the tag of the unused field 14,
// and "e" is the length of the rest, 101 bytes.
const upgradeText = "rebuild the program with a newer github.com/starlingmesh/starling/rpc/client; the one it has is too old"

// mayBeOldClient reports whether the HTTP request for a session is exactly that of the two libraries. Later ones have their
// own User-Agent.
func mayBeOldClient(r *http.Request) bool {
	const headers = 4 // with Connection, Upgrade, and the Content-Type that ServeHTTP adds
	return r.UserAgent() == "Go-http-client/1.1" && r.Host == "localhost" && len(r.Header) == headers
}

// mayBeOldHello reports whether the first message of a session has exactly the fields that the two libraries set.
func mayBeOldHello(m *starlingv1.SessionRequest) bool {
	if len(m.GetFrames()) != 1 {
		return false
	}
	h := m.GetFrames()[0].GetHello()
	return h.GetApplication() != "" && h.GetRequests() > 0 && h.GetEventBytes() == 0 && h.GetMessageMax() == 0
}

// oldGoodbye returns the frame that rejects the library of the release 976aa8e.
func oldGoodbye() *starlingv1.ServerFrame {
	const codeField, failedPrecondition = 3, 9
	frame := &starlingv1.MembersUpdate{Update: &starlingv1.WatchMembersResponse{}}
	frame.GetUpdate().ProtoReflect().SetUnknown([]byte(upgradeText))
	frame.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, codeField, protowire.VarintType), failedPrecondition))
	return &starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Members{Members: frame}}
}
