package scenarios

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// These tests are about results that would look like a success.

func (w world) wantExit(n *nodetest.Node, command string, want int, words ...string) {
	w.t.Helper()
	said, code := w.run(n, command)
	if code != want {
		w.t.Errorf("%.60s exits with %d, want %d: %s", command, code, want, said)
	}
	wantWords(w.t, command, said, words...)
}

func TestALoneFirstNodeDoubtsItsReadsUntilAnotherJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := world{nodetest.New(t, nodetest.Options{Nodes: 2}), t}
		first := w.Node(1)
		w.Node(2).Start()
		w.Node(2).Kill() // a closed port lets the other begin as the first node
		first.Start()
		w.Sleep(life.ResetAfter + time.Second)
		mirror, err := first.Client().Bucket("flags").Mirror(t.Context())
		check(t, err)

		w.wantExit(first, "state get flags other", term.Partial, "has not reached")
		w.wantExit(first, "state list flags", term.Partial, "has not reached")
		check(t, first.Client().Bucket("flags").Put(t.Context(), "sale", client.Text("on")))
		w.must(first, "state delete flags other")
		if _, has := mirror.Value("sale"); !has || mirror.Incomplete() == "" {
			t.Errorf("the mirror has %v and the doubt %q, want the entry and a doubt", mirror.All(), mirror.Incomplete())
		}

		w.Node(2).Start()
		w.must(first, "await 2")
		w.wantExit(first, "state get flags sale", term.OK, "on")
		w.Sleep(spread + time.Second)
		if _, has := mirror.Value("sale"); !has || mirror.Incomplete() != "" {
			t.Errorf("the mirror has %v and the doubt %q, want only the entry", mirror.All(), mirror.Incomplete())
		}
	})
}

func TestALoneNodeWithAnEmptyListReadsButHasNoMajority(t *testing.T) {
	emptyList := func(n *nodetest.Node) string {
		return "discovery: {sources: [{kind: file, path: " + n.WriteFile("instances", "") + "}]}"
	}
	synctest.Test(t, func(t *testing.T) {
		w := startAll(t, nodetest.Options{Nodes: 1, ConfigOf: emptyList})
		n := w.Node(1)
		for _, pause := range []time.Duration{time.Second, 2 * life.AloneAfter} {
			w.Sleep(pause)
			w.must(n, "state list flags")
			said, _ := w.run(n, "status")
			wantWords(t, "the status", oneLine(said), "list this node, or remove the source")
		}

		n.WriteFile("instances", n.Address())
		w.awaitOutput(n, time.Minute, "status -o json", -1, `"majority": true`)
	})
}

func TestAHandlerNeverGetsAPathInItsPayload(t *testing.T) {
	gateway := "gateway: {listen: ':7829', token: " + token + ", methods: [demo.echo]}"
	inCluster(t, nodetest.Options{Nodes: 1, Config: gateway}, func(t *testing.T, w world) {
		n, long := w.Node(1), "/?ids="+strings.Repeat("1234,", 220)
		for path, want := range map[string]int{"/?ids=1": http.StatusOK, long: http.StatusRequestURITooLong} {
			if status, text := w.send(n, "POST /all/demo.echo"+path, "", "body"); status != want {
				t.Errorf("%.20s: status %d, want %d: %s", path, status, want, text)
			}
		}
		for _, command := range []string{"multicall", "abcast", "call node-1", "cast node-1"} {
			w.wantExit(n, command+" demo.echo body --path "+long, term.Usage, "at most 1 KiB")
		}
	})
}

func TestPingRemembersARoundThatFailed(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2}, func(_ *testing.T, w world) {
		w.Node(2).Pause()
		w.Go(func() {
			w.Sleep(2 * time.Second)
			w.Node(2).Resume()
		})

		w.wantExit(w.Node(1), "ping --count 2 --every 10s --timeout 1s", term.Partial, "1 of 2 replied", "2 of 2 replied")
	})
}
