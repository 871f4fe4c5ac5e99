package node

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/rpc/roll"
)

var servesM = servedFile{Format: servedFormat, Methods: []string{"m"}}

func TestServedMethodsAreSavedBeforeTheStateFolderExists(t *testing.T) {
	n := &Node{servedPath: filepath.Join(t.TempDir(), "new", "served")}
	n.writeServed(servesM)
	if got := n.readServed().Methods; !slices.Equal(got, []string{"m"}) {
		t.Errorf("got %v", got)
	}
}

// Only old files have members.
func TestTheNoteOfServingMembersExpiresAndTheMethodsDoNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Node{servedPath: filepath.Join(t.TempDir(), "served")}
		saved := servesM
		saved.Members, saved.LeftAt = []roll.Line{{ID: peer.ID{1}, Name: "b", Methods: []string{"m"}}}, time.Now()
		n.writeServed(saved)

		time.Sleep(restart.Arrival)
		if got := n.readServed().Members; !reflect.DeepEqual(got, saved.Members) {
			t.Errorf("got %v, want %v", got, saved.Members)
		}

		time.Sleep(time.Second)
		wantOnlyMethods(t, n)
	})
}

func TestServedMethodsAreReadWithoutAUsableNote(t *testing.T) {
	n := &Node{servedPath: filepath.Join(t.TempDir(), "served")}
	// The first file has no members. The second one was written before the clock was set back.
	for _, note := range []string{"", `,"members":[{"name":"b"}],"left_at":"2999-01-01T00:00:00Z"`} {
		if err := os.WriteFile(n.servedPath, fmt.Appendf(nil, `{"format":1,"methods":["m"]%s}`, note), 0o600); err != nil {
			t.Fatal(err)
		}
		wantOnlyMethods(t, n)
	}
}

func wantOnlyMethods(t *testing.T, n *Node) {
	t.Helper()
	if got := n.readServed(); len(got.Members) > 0 || !slices.Equal(got.Methods, []string{"m"}) {
		t.Errorf("got the methods %v and %d members, want only the method m", got.Methods, len(got.Members))
	}
}
