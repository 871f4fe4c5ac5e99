package processes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// wantWords reports an error for each word that the text does not contain.
func wantWords(t *testing.T, what, text string, words ...string) {
	t.Helper()
	for _, word := range words {
		if !strings.Contains(text, word) {
			t.Errorf("%s: the message does not contain %q: %s", what, word, text)
		}
	}
}

func TestMistakesOfConfigurationAreNamed(t *testing.T) {
	quick.SkipHeavy(t)
	w := clustertest.Start(t, localcluster.Options{Nodes: 2})
	b := w.Node(1)
	long := filepath.Join(tempDir(t), strings.Repeat("long", 30))
	for _, c := range []struct {
		what, config string
		code         int
		says         []string
	}{
		{"a misspelt key", copyConfig(t, b, "cluster:", "clutser:"), 2, []string{":1: ", "clutser", `did you mean "cluster"?`}},
		{"a misspelt key inside a source", copyConfig(t, b, "refresh:", "refersh:"), 2, []string{"discovery.sources[0].refersh", `did you mean "refresh"?`}},
		{"a key that is no key", copyConfig(t, b, "{key: ", "{key: nonsense-"), 2, []string{"security.key", "keygen"}},
	} {
		said, code := w.Run("agent", "-c", c.config)
		if code != c.code {
			t.Errorf("%s: exit code %d, want %d", c.what, code, c.code)
		}
		wantWords(t, c.what, said, c.says...)
		t.Logf("%s: %s", c.what, strings.TrimSpace(said))
	}

	said, code := w.Run("agent", "-c", withSocket(t, b, long))
	t.Logf("a socket path that is too long: exit code %d: %s", code, strings.TrimSpace(said))
	if code == 0 {
		t.Error("a socket path that is too long was accepted")
	}
	wantWords(t, "a socket's path that is too long", said, "api.socket", fmt.Sprint(len(long)), "107", "shorter")

	said, code = w.Run("agent", "-c", withSocket(t, b, b.Socket()))
	t.Logf("the socket of a running agent: exit code %d: %s", code, strings.TrimSpace(said))
	if code == 0 {
		t.Error("the agent replaced the socket of a running agent")
	}
	wantWords(t, "a socket of another", said, b.Socket(), "in use by a running process")
	w.WantVerdicts(w.Multicall(b), nil) // the agent that owns the socket still works
}

// withSocket writes a copy of a node's configuration with another name and another socket, and returns its path.
func withSocket(t *testing.T, b *localcluster.Node, socket string) string {
	t.Helper()
	file := copyConfig(t, b, "name: "+b.Name, "name: newcomer")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before := filepath.Join(filepath.Dir(file), "sock")
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(string(text), before, socket)), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// copyConfig writes a copy of a node's configuration with other sockets and one replacement, and returns its path.
func copyConfig(t *testing.T, b *localcluster.Node, before, after string) string {
	t.Helper()
	text, err := os.ReadFile(b.ConfigFile())
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), before) {
		t.Fatalf("there is no %q in\n%s", before, text)
	}
	dir := tempDir(t)
	changed := strings.ReplaceAll(string(text), b.Socket(), filepath.Join(dir, "sock"))
	changed = strings.ReplaceAll(changed, b.AdminSocket(), filepath.Join(dir, "admin"))
	changed = strings.Replace(changed, before, after, 1)
	file := filepath.Join(dir, "yaml")
	if err := os.WriteFile(file, []byte(changed), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
