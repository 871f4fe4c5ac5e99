package client_test

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestDeprecatedNamesHaveTheValuesOfTheirSuccessors(t *testing.T) {
	c := newSidecar(t, overlaytest.Echo).dial()
	var answer *client.Answer
	answer, err := c.Multicall(t.Context(), "m", client.Text(""))
	if err != nil || answer.Snapshot.Version == 0 || answer.Snapshot.Version != uint64(answer.Snapshot.Revision) {
		t.Errorf("got %+v, %v", answer, err)
	}
	_, err = c.Call(t.Context(), "unknown", "m", client.Text(""))
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Reason != "NODE_UNKNOWN" {
		t.Errorf("got %#v", err)
	}
	if err := c.Finish(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestAPathErrorListsTheSockets(t *testing.T) {
	socket := filepath.Join(socketdir.New(t), "none.sock")
	_, err := client.Dial(t.Context(), client.Options{Socket: socket})
	if e, ok := errors.AsType[*client.PathError](err); !ok || len(e.Tried) != 1 || e.Tried[0].Path != socket || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %#v", err)
	}
}

func TestConnectReturnsAConnectionForGRPC(t *testing.T) {
	conn, err := client.Connect(newSidecar(t, overlaytest.Echo).socket)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	var list starlingv1.ListMembersResponse
	err = conn.Invoke(t.Context(), "/starling.v1.MembershipService/ListMembers", &starlingv1.ListMembersRequest{}, &list)
	if err != nil || len(list.GetMembers()) != 3 {
		t.Errorf("got %v, %v", &list, err)
	}
}
