package clustertest

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/rpc/client"
)

// Complete returns an error unless each node knows exactly this number of members, and all of them are alive and serve the
// example application's method.
func (w *Cluster) Complete(members int, except ...*localcluster.Node) error {
	_, err := w.directories(func(b *localcluster.Node, list []client.Member) error {
		good := 0
		for _, m := range list {
			if w.IsServing(m) {
				good++
			}
		}
		if good != members || len(list) != members {
			return fmt.Errorf("%s knows %d members, %d of them alive and serving", b.Name, len(list), good)
		}
		return nil
	}, except...)
	return err
}

// OneComponent returns an error unless the links connect all nodes, directly or through other nodes, and each node has at most
// this number of links.
func (w *Cluster) OneComponent(most int, except ...*localcluster.Node) error {
	links, err := w.directories(func(b *localcluster.Node, list []client.Member) error {
		n := 0
		for _, m := range list {
			if m.Linked {
				n++
			}
		}
		if n == 0 || n > most {
			return fmt.Errorf("%s has %d links", b.Name, n)
		}
		return nil
	}, except...)
	if err != nil {
		return err
	}
	from := w.Except(except...)[0].Name
	reached, next := map[string]bool{from: true}, []string{from}
	for len(next) > 0 {
		for _, m := range links[next[0]] {
			if m.Linked && !reached[m.Name] {
				reached[m.Name] = true
				next = append(next, m.Name)
			}
		}
		next = next[1:]
	}
	if want := len(w.Nodes()) - len(except); len(reached) != want {
		return fmt.Errorf("the links from %s lead to %d of %d nodes", from, len(reached), want)
	}
	return nil
}

// directories reads the members that each node knows, and checks them.
func (w *Cluster) directories(check func(*localcluster.Node, []client.Member) error, except ...*localcluster.Node) (map[string][]client.Member, error) {
	nodes := w.Except(except...)
	known, wrong := make([][]client.Member, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, b := range nodes {
		wg.Go(func() {
			if known[i], wrong[i] = b.Client().Members(w.t.Context()); wrong[i] == nil {
				wrong[i] = check(b, known[i])
			}
		})
	}
	wg.Wait()
	by := map[string][]client.Member{}
	for i, b := range nodes {
		by[b.Name] = known[i]
	}
	return by, first(wrong)
}

// first returns the first error and the number of further errors, because 64 similar lines are hard to read.
func first(all []error) error {
	var some []error
	for _, err := range all {
		if err != nil && !errors.Is(err, context.Canceled) {
			some = append(some, err)
		}
	}
	if len(some) == 0 {
		return nil
	}
	return fmt.Errorf("%w (and %d more)", some[0], len(some)-1)
}
