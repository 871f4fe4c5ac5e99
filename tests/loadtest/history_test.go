package loadtest

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/freeport"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/clustertest"
	"github.com/starlingmesh/starling/tests/history"
)

// processes is a history.Cluster of real sidecars. The applications run in the process of the test.
type processes struct {
	*clustertest.Cluster

	t        *testing.T
	contacts string // the file of discovery
	machines map[string]*machine
	added    int
	faulty   []string // nodes with an injected fault
}

type machine struct {
	*localcluster.Node

	name, listen, url string
}

// newProcesses creates a cluster to which a number of nodes can be added.
func newProcesses(t *testing.T, names int) *processes {
	p := &processes{t: t, contacts: filepath.Join(t.TempDir(), "contacts"), machines: map[string]*machine{}}
	p.Cluster = clustertest.New(t, localcluster.Options{Nodes: names, NoApps: true, Faults: true, Change: func(node string, s *localcluster.Settings) {
		for _, m := range p.machines {
			if m.Name == node {
				s.Name, s.Listen = m.name, m.listen
				s.Sources = fmt.Sprintf("[{kind: file, path: %q, format: list, refresh: 1s, complete: true}]", p.contacts)
				s.ExtraYAML = fmt.Sprintf("forward: [{method: %s, url: %q}]\n", history.ForwardedMethod, m.url)
			}
		}
	}})
	return p
}

func (p *processes) must(err error) {
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *processes) Add(name, replaced string, h http.Handler) {
	server := httptest.NewServer(h)
	p.t.Cleanup(server.Close)
	p.added++
	delete(p.machines, replaced)
	p.machines[name] = &machine{p.Node(p.added), name, fmt.Sprint("127.0.0.1:", freeport.Reserve(p.t)), server.URL + "/"}
	var list strings.Builder
	for _, m := range p.machines {
		fmt.Fprintln(&list, m.listen)
	}
	p.must(os.WriteFile(p.contacts+".next", []byte(list.String()), 0o600))
	p.must(os.Rename(p.contacts+".next", p.contacts))
}

func (p *processes) Connect(name string) *client.Client {
	c, err := client.Dial(p.WaitContext(time.Second), client.Options{Socket: p.machines[name].Socket(), Wait: true})
	p.must(err)
	return c
}

func (p *processes) Socket(name string) history.Socket {
	return history.Socket{Path: p.machines[name].Socket(), Context: context.Background()}
}

func (p *processes) Stop(names ...string) {
	var wg sync.WaitGroup
	for _, name := range names {
		wg.Go(p.machines[name].Stop)
	}
	wg.Wait()
}

func (p *processes) Start(name string)  { p.must(p.StartSidecar(p.machines[name].Node)) }
func (p *processes) Kill(name string)   { p.machines[name].Kill() }
func (p *processes) Pause(name string)  { p.machines[name].Pause() }
func (p *processes) Resume(name string) { p.machines[name].Resume() }
func (p *processes) Cut(a, b string)    { p.fault(a, "cut", b) }
func (p *processes) Delay(from, to string, d time.Duration) {
	p.fault(from, "delay", to, d.String(), "--direction", "out")
}

func (p *processes) Heal() {
	for _, name := range slices.Compact(p.faulty) {
		p.fault(name, "clear")
	}
	p.faulty = nil
}

func (p *processes) fault(name string, words ...string) {
	p.faulty = append(p.faulty, name)
	if said, code := p.Run(slices.Concat([]string{"fault"}, words, []string{"--socket", p.machines[name].Socket()})...); code != 0 {
		p.t.Fatalf("fault %v on %s: %s", words, name, said)
	}
}

// A restart ends the injected faults of a sidecar, so only the runs in virtual time have restarts during a partition.
func TestPromisesHoldForRealProcesses(t *testing.T) {
	const nodes = 5
	plan := history.Plan{Seed: 1, Nodes: nodes, Faults: []history.Fault{
		history.Kill, history.Stop, history.KillTwo, history.StopTwo, history.KillReplace, history.Rollout, history.Pause, history.Delay,
		history.Partition,
	}}
	h := history.Run(t, newProcesses(t, 2*nodes+1), plan)
	h.Slack = time.Second
	t.Logf("%d events", len(h.Events))
	if violations := h.Check(); len(violations) > 0 {
		t.Error(h.Explain(violations))
	}
}
