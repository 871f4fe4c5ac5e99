package grpcclients

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/tests/clustertest"
)

func TestMain(m *testing.M) { clustertest.Main(m) }

// clients has the commands that install and run each client, in a copy of its directory. PROTO is the directory of the .proto files,
// FILES lists them, and SOCKET is the socket of the sidecar.
var clients = map[string]struct {
	program string
	needs   string // what provides the program
	install []string
	run     string
}{
	"python": {"python3", "Python 3.15", []string{
		"python3 -m venv env", "env/bin/pip install -q -r requirements.txt",
		"env/bin/python -m grpc_tools.protoc -I PROTO --python_out=. --grpc_python_out=. FILES",
	}, "env/bin/python client.py SOCKET"},
	"node": {"npm", "Node.js 26", []string{"npm install --no-audit --no-fund"}, "node client.js PROTO SOCKET"},
	"java": {"mvn", "Java 25 and Maven 3.10", []string{
		"mvn -q -B package -Dproto=PROTO",
	}, "java -jar target/client.jar SOCKET"},
}

// need fails if a program does not exist. It installs nothing, because the packages of Debian 12 are too old.
func need(t *testing.T, program, needs string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Fatalf("%v; install %s", err, needs)
	}
}

func TestClientsOfOtherLanguagesWork(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 2})
	proto, err := filepath.Abs("../../../rpc")
	if err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(proto + "/starling/v1/*.proto")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no .proto files: %v", err)
	}
	for language, c := range clients {
		t.Run(language, func(t *testing.T) {
			need(t, c.program, c.needs)
			dir := t.TempDir()
			if err := os.CopyFS(dir, os.DirFS(language)); err != nil {
				t.Fatal(err)
			}
			replace := strings.NewReplacer("PROTO", proto, "FILES", strings.Join(files, " "), "SOCKET", w.Node(1).Socket())
			for _, line := range append(c.install, c.run) {
				words := strings.Fields(replace.Replace(line))
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				cmd := exec.CommandContext(ctx, words[0], words[1:]...)
				cmd.Dir = dir
				out, err := cmd.CombinedOutput()
				cancel()
				if err != nil {
					t.Fatalf("%s: %v\n%s", line, err, out)
				}
				if line == c.run && !strings.HasSuffix(string(out), "ok\n") { // a library may print warnings before
					t.Errorf("the client printed %s", out)
				}
			}
		})
	}
}
