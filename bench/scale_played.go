package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/bench/process"
	"github.com/starlingmesh/starling/internal/base/rendezvous"
	"github.com/starlingmesh/starling/rpc/client"
)

// The names of the real sidecars among played members, by their discovery.
const (
	withSeeds      = "seeds"
	withKubernetes = "Kubernetes"
)

const (
	// Two of the sidecars with Kubernetes watch the API for the cluster, and one with seeds is the peer of the played
	// members. In groups of these sizes, the median is an ordinary sidecar.
	seedSidecars       = 5
	kubernetesSidecars = 7
	apiWatchers        = 2

	chartLimit   = 128 // MiB
	replacements = 100
	newcomers    = 3 // of each group

	apiAddress = "127.0.0.1:6443"
	kubeconfig = `{"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "namespace": "bench"}}],
"clusters": [{"name": "c", "cluster": {"server": "http://` + apiAddress + `"}}]}`
)

// A crowded cluster has a few real sidecars. The program in apps/crowd plays the other members.
type crowded struct {
	*sizing

	played  int
	program string
	crowd   *application
	groups  []*group
}

// A group has the real sidecars with one kind of discovery.
type group struct {
	scaleRow

	nodes []int // without newcomers
}

// measurePlayed returns a row for each kind of discovery.
func measurePlayed(ctx context.Context, b *builder, played int, o scaleOptions) ([]scaleRow, error) {
	c := &crowded{sizing: &sizing{cluster: &cluster{system: starling, budget: chartLimit}}, played: played}
	c.program = filepath.Join(b.dir, "crowd")
	_, err := b.run(ctx, ".", "go", "build", "-buildvcs=false", "-o", c.program, "./apps/crowd")
	if err := cmp.Or(err, b.prepare(ctx, workload{}, c.cluster)); err != nil {
		return nil, err
	}
	others := machineUse()
	for _, name := range []string{withSeeds, withKubernetes} {
		row := scaleRow{System: name, Version: c.version, Nodes: played, Others: others, Figures: map[string]float64{}}
		c.groups = append(c.groups, &group{scaleRow: row})
	}
	steps := []func() error{c.startReal, c.addPlayed, c.idle, c.replace, c.multicalls, c.peakMemory, c.newcomers}
	err = c.takeSteps(ctx, steps, seedSidecars+kubernetesSidecars+newcomers*len(c.groups), o.keep)
	return []scaleRow{c.groups[0].scaleRow, c.groups[1].scaleRow}, err
}

func (c *crowded) startReal() error {
	key, err := c.key()
	if err := cmp.Or(err, os.WriteFile(c.file(0, ".kubeconfig"), []byte(kubeconfig), 0o600)); err != nil {
		return err
	}
	c.crowd, err = c.lab.startApplication(c.file(0, ".crowd.log"), nil, []string{c.program, key, apiAddress})
	for i := 0; i < seedSidecars+kubernetesSidecars && err == nil; i++ {
		g := c.groups[0]
		if i >= seedSidecars {
			g = c.groups[1]
		}
		g.nodes = append(g.nodes, i)
		err = c.add(g)
	}
	for i := 0; i < len(c.apps) && err == nil; i++ {
		_, err = c.crowd.do("probe", nodeName(i), c.hosts[i])
	}
	return err
}

// add starts the next sidecar and its application.
func (c *crowded) add(g *group) error {
	i := len(c.apps)
	c.source = ""
	if g.System == withKubernetes {
		c.source = fmt.Sprintf("{kind: kubernetes, services: [starling], kubeconfig: %q}", c.file(0, ".kubeconfig"))
	}
	if _, err := c.crowd.do("list", nodeName(i), c.hosts[i]); err != nil {
		return err
	}
	if err := c.startSidecar(i, c.secret, ""); err != nil {
		return err
	}
	return c.startApp(c.app, "app", c.nodes[i].address, nodeName(i))
}

// addPlayed adds the played members, and waits until the cluster is calm.
func (c *crowded) addPlayed() error {
	var ranks []uint64
	var self client.Node
	for _, i := range c.groups[1].nodes {
		sidecar, err := client.Dial(c.crowd.End, client.Options{Socket: c.nodes[i].address})
		if err != nil {
			return err
		}
		self = sidecar.Node()
		_ = sidecar.Close() // never fails
		ranks = append(ranks, rendezvous.Rank(self.ID))
	}
	slices.Sort(ranks)
	relay := withPort(c.hosts, starlingPort)[0]
	if _, err := c.crowd.do("join", c.played, relay, self.Version, ranks[len(ranks)-apiWatchers]); err != nil {
		return err
	}
	select {
	case <-time.After(calmTime):
		return nil
	case <-c.crowd.End.Done(): // for example after Ctrl-C
		return c.crowd.Died()
	}
}

// millicoresDuring returns the median CPU use of each group while work runs, and its duration in seconds.
func (c *crowded) millicoresDuring(work func() error) (use map[*group]float64, seconds float64, err error) {
	sidecars, _ := c.processes()
	began := time.Now()
	before, err := cpuTime(sidecars)
	err2 := work()
	after, err3 := cpuTime(sidecars)
	seconds = time.Since(began).Seconds()
	use = map[*group]float64{}
	for _, g := range c.groups {
		var each []float64
		for _, i := range g.nodes {
			p := c.nodes[i].process
			each = append(each, 1000*(after[p]-before[p]).Seconds()/seconds)
		}
		use[g] = quantile(each, 0.5)
	}
	return use, seconds, cmp.Or(err2, err, err3)
}

func (c *crowded) idle() error {
	use, _, err := c.millicoresDuring(func() error {
		time.Sleep(idleTime)
		return nil
	})
	for g, millicores := range use {
		g.Figures["played_idle"] = millicores
	}
	return err
}

func (c *crowded) replace() error {
	count := min(replacements, c.played-1)
	use, seconds, err := c.millicoresDuring(func() error {
		_, err := c.crowd.do("replace", count)
		return err
	})
	for g, millicores := range use {
		g.Figures["played_replace"] = max(0, millicores-g.Figures["played_idle"]) * seconds / float64(count)
	}
	return err
}

// multicalls fails unless each call has the reply of each member. That also shows that the lists were complete.
func (c *crowded) multicalls() error {
	const during = 3000 // ms
	size := c.played + len(c.apps)
	for _, g := range c.groups {
		i := g.nodes[len(g.nodes)-1]
		caller := []*process.Child{c.nodes[i].process}
		_, err := c.apps[i].do("ready", size)
		before, err2 := totalCPU(caller)
		r, err3 := c.apps[i].do("call", load.All, size, 1, small, during)
		after, err4 := totalCPU(caller)
		if err := cmp.Or(err, err2, err3, err4); err != nil {
			return err
		}
		if r.Complete < r.Count {
			return fmt.Errorf("%d of %d multicalls lack a reply", r.Count-r.Complete, r.Count)
		}
		g.Figures["played_multicall"] = 1000 * (after - before) / float64(r.Count)
	}
	return nil
}

func (c *crowded) peakMemory() error {
	for _, g := range c.groups {
		for _, i := range g.nodes {
			_, peak, err := privateMemory(c.nodes[i].process.PID)
			if err != nil {
				return err
			}
			g.Figures["played_peak"] = max(g.Figures["played_peak"], peak)
		}
	}
	return nil
}

// newcomers measures the CPU time of new sidecars, until they are ready and have done the work that follows.
func (c *crowded) newcomers() error {
	for _, g := range c.groups {
		var each []float64
		for range newcomers {
			i := len(c.apps)
			if err := c.add(g); err != nil {
				return err
			}
			_, err := c.crowd.do("probe", nodeName(i), c.hosts[i])
			time.Sleep(aftermath)
			seconds, err2 := totalCPU([]*process.Child{c.nodes[i].process})
			if err := cmp.Or(err, err2); err != nil {
				return err
			}
			each = append(each, 1000*seconds)
		}
		g.Figures["played_newcomer"] = quantile(each, 0.5)
	}
	return nil
}
