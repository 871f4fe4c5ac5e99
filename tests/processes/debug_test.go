package processes

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// runDebug runs `starling debug` and returns the files in the archive, with profiles uncompressed, and the output.
func runDebug(t *testing.T, w *clustertest.Cluster, args ...string) (files map[string]string, said string) {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "debug.tar.gz")
	said, code := w.Run(append([]string{"debug", "-o", archive}, args...)...)
	info, err := os.Stat(archive)
	if err != nil || code != 0 || info.Mode().Perm() != 0o600 {
		t.Fatalf("exit code %d, %v, mode %v: %s", code, err, info, said)
	}
	data, err := os.ReadFile(archive)
	if err != nil {
		t.Fatal(err)
	}
	files = map[string]string{}
	for r := tar.NewReader(bytes.NewReader(uncompressed(t, data))); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files, said
		}
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(header.Name, ".pprof") {
			content = uncompressed(t, content)
		}
		files[path.Base(header.Name)] = string(content)
	}
}

func uncompressed(t *testing.T, data []byte) []byte {
	t.Helper()
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// TestTheDebugArchiveHasNoSecrets sets every secret of the configuration to a text that it searches for in the archive. The sources fail, so
// that their errors are in the log.
func TestTheDebugArchiveHasNoSecrets(t *testing.T) {
	quick.SkipHeavy(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "http://elsewhere.invalid/?"+r.URL.RawQuery, http.StatusFound)
	}))
	defer server.Close()
	key, acceptKey, ringKey := keys.New().Reveal(), keys.New().Reveal(), "c2VjcmV0LXJpbmcta2V5LXNlY3JldC1yaW5nLWtleS0="
	secrets := []string{key, acceptKey, ringKey}
	secret := func(name string) string {
		secrets = append(secrets, "5ecret-"+name)
		return "5ecret-" + name
	}
	file := func(content string) string {
		name := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	sources := fmt.Sprintf(`[
    {kind: http, name: token, url: "%s/?token=%s&b=1#%s", headers: {X-Api-Key: %s}, token_file: %s},
    {kind: http, name: password, url: "%s/?%s", username: starling, password_file: %s},
    {kind: exec, command: [sh, -c, 'echo "failed with $PASSWORD $0 $1" >&2; exit 1', %s, "--key=%s"], environment: {PASSWORD: %s}},
    {kind: gossip, bind: "127.0.0.1:0", keyring_file: %s}]`,
		server.URL, secret("query"), secret("fragment"), secret("header"), file(secret("token")),
		server.URL, secret("whole-query"), file(secret("password")),
		secret("argument"), secret("flag"), secret("variable"), file(ringKey))
	w := clustertest.New(t, localcluster.Options{Nodes: 1, Key: key, Change: func(_ string, s *localcluster.Settings) {
		s.Security, s.Sources = fmt.Sprintf("{key: %s, accept_key: %s}", key, acceptKey), sources
		s.ExtraYAML = "log: {level: debug}\n"
	}})
	if err := w.Start(w.WaitContext(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if err := w.AwaitAll(w.WaitContext(10*time.Second), 1); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Node(1).Client().Call(t.Context(), "node-1", localcluster.EchoMethod, client.Text(secret("payload"))); err != nil {
		t.Fatal(err)
	}

	var files map[string]string
	w.Await("all sources have failed", time.Second, func() error {
		files, _ = runDebug(t, w, "--cpu", "10ms", "--admin-socket", w.Node(1).AdminSocket(), "--socket", w.Node(1).Socket())
		for _, want := range []string{"source=token", "source=password", "failed with [redacted] [redacted] --key=[redacted]"} {
			if !strings.Contains(files["log.txt"], want) {
				return fmt.Errorf("the log does not contain %q:\n%s", want, files["log.txt"])
			}
		}
		return nil
	})
	for name, want := range map[string]string{
		"README.txt": "log.txt", "status.json": `"findings"`, "members.json": `"node-1"`, "events.txt": "node-1 ", "faults.json": `"allowed"`,
		"state.json": `"discovery"`, "metrics.txt": "starling_ready", "config.yaml": "X-Api-Key", "goroutines.txt": "goroutine ", "heap.pprof": "inuse_space",
		"cpu.pprof": "", "check.txt": "the sidecar is running", "system.txt": "Max open files",
	} {
		if text, ok := files[name]; !ok || !strings.Contains(text, want) {
			t.Errorf("%s has no %q:\n%.2000s", name, want, text)
		}
	}
	for name, text := range files {
		for _, s := range secrets {
			if at := strings.Index(text, s); at >= 0 {
				t.Errorf("%s contains %s: %q", name, s, text[max(0, at-100):at+len(s)])
			}
		}
	}
}

func TestDebugWorksWithoutASidecarThatResponds(t *testing.T) {
	if testing.Short() {
		t.Skip("the command waits 20 seconds for the sidecar")
	}
	w := clustertest.Start(t, localcluster.Options{Nodes: 1})
	n := w.Node(1)
	args := []string{"--admin-socket", n.AdminSocket(), "--socket", n.Socket(), "--cpu", "0", "--config", n.ConfigFile()}
	want := []string{"README.txt", "config.yaml", "system.txt"}
	for _, state := range []string{"State:\tT (stopped)", ""} {
		if n.Pause(); state == "" {
			n.Kill()
		}
		files, said := runDebug(t, w, args...)
		var got []string
		for name := range files {
			got = append(got, name)
		}
		if slices.Sort(got); !slices.Equal(got, want) || !strings.Contains(said, "missing: log.txt, ") || !strings.Contains(files["README.txt"], "Missing:") {
			t.Errorf("the archive has %v, and the command says:\n%s", got, said)
		}
		if !strings.Contains(files["system.txt"], state) || !strings.Contains(files["config.yaml"], "cluster: local-") {
			t.Errorf("the files are\n%s\n%s", files["system.txt"], files["config.yaml"])
		}
	}
}
