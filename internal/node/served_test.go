package node

import (
	"path/filepath"
	"slices"
	"testing"
)

func TestServedMethodsAreSavedBeforeTheStateFolderExists(t *testing.T) {
	n := &Node{servedPath: filepath.Join(t.TempDir(), "new", "served")}
	n.writeServed([]string{"m"})
	if got := n.readServed(); !slices.Equal(got, []string{"m"}) {
		t.Errorf("got %v", got)
	}
}
