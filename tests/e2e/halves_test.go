package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/tests/clustertest"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

// halfSize is the number of sidecars in each half.
var halfSize = flag.Int("half", 50, "sidecars in each half")

const (
	cutFor = 120 * time.Second
	rejoin = 60 * time.Second
)

// halves has two hosts with many sidecars. Each sidecar has its own address. For each host, there is a file with the contacts of
// its sidecars.
type halves struct {
	*netns.Net
	t     *testing.T
	files [2]string
}

func sideOf(node int) int { return (node - 1) / *halfSize }

func at(node int) string {
	return fmt.Sprintf("10.77.%d.%d:7827", 1+sideOf(node), (node-1)%*halfSize+1)
}

func newHalves(t *testing.T) (*halves, localcluster.Options) {
	t.Helper()
	h := &halves{Net: netns.New(t), t: t}
	dir := t.TempDir()
	var hosts []*netns.Host
	for side, name := range []string{"left", "right"} {
		h.Switch(name)
		var addresses []string
		for i := range *halfSize {
			addresses = append(addresses, fmt.Sprintf("10.77.%d.%d/16", side+1, i+1))
		}
		hosts = append(hosts, h.Host("host-"+name, name, addresses...))
		h.files[side] = filepath.Join(dir, name)
	}
	h.Trunk("left", "right")
	return h, localcluster.Options{
		Nodes: 2 * *halfSize, NoApps: true,
		Wrap: func(name string) []string { return hosts[sideOf(number(t, name))].Enter() },
		Change: func(name string, s *localcluster.Settings) {
			node := number(t, name)
			s.Listen = at(node)
			s.Sources = fmt.Sprintf("[{kind: file, path: %q, format: list, refresh: 1s}]", h.files[sideOf(node)])
		},
	}
}

// This method writes the contacts file of one side. The file contains the nodes of the given sides.
func (h *halves) say(side int, sides ...int) {
	h.t.Helper()
	var lines strings.Builder
	for node := 1; node <= 2**halfSize; node++ {
		for _, s := range sides {
			if sideOf(node) == s {
				fmt.Fprintln(&lines, at(node))
			}
		}
	}
	next := h.files[side] + ".next"
	if err := os.WriteFile(next, []byte(lines.String()), 0o600); err != nil {
		h.t.Fatal(err)
	}
	if err := os.Rename(next, h.files[side]); err != nil {
		h.t.Fatal(err)
	}
}

// identities returns the node IDs of all processes. A restarted process has a new ID.
func identities(w *clustertest.Cluster) string {
	var ids []string
	for _, b := range w.Nodes() {
		ids = append(ids, b.Client().Node().ID)
	}
	return strings.Join(ids, " ")
}

// calmly limits the checks to one per second. On a small machine, more frequent checks of a hundred sidecars would use all of the
// CPU time.
func calmly(so func() error) func() error {
	var last time.Time
	var said error
	return func() error {
		if now := time.Now(); now.Sub(last) >= time.Second {
			said, last = so(), time.Now()
		}
		return said
	}
}

// A network partition separates the halves for 120 s. In one of the cases, discovery returns only the nodes of the same half
// during the partition, so the nodes must remember the addresses of the other half.
func TestTwoHalvesBecomeOneWithinAMinute(t *testing.T) {
	var cores sync.Mutex // the cases wait at the same time, but only one of them starts, separates or joins its sidecars
	for name, across := range map[string]bool{"discovery knows each half by itself": false, "discovery vouches for all": true} {
		t.Run(strings.ReplaceAll(name, " ", "_"), func(t *testing.T) {
			t.Parallel()
			cores.Lock()
			defer cores.Unlock()
			h, options := newHalves(t)
			h.say(0, 0, 1)
			h.say(1, 0, 1)
			w := clustertest.Start(t, options)
			w.Await("one component", 30*time.Second, calmly(func() error { return w.OneComponent(7) }))
			before := identities(w)
			left, right := w.Nodes()[:*halfSize], w.Nodes()[*halfSize:]

			h.Cut("left", "right")
			cut := time.Now()
			if !across {
				h.say(0, 0)
				h.say(1, 1)
			}
			w.Await("the left know the left", 2*failure, calmly(func() error { return w.Complete(*halfSize, right...) }))
			w.Await("the right know the right", 2*failure, calmly(func() error { return w.Complete(*halfSize, left...) }))
			cores.Unlock()
			<-time.After(cutFor - time.Since(cut))
			cores.Lock()
			if err := w.Complete(*halfSize, right...); err != nil {
				t.Errorf("at the end of the partition, on the left side: %v", err)
			}
			if err := w.Complete(*halfSize, left...); err != nil {
				t.Errorf("at the end of the partition, on the right side: %v", err)
			}

			h.Mend()
			mended := time.Now()
			w.Await("links lead across, from each to each", rejoin, calmly(func() error { return w.OneComponent(7) }))
			w.Await("all know all", rejoin, calmly(func() error { return w.Complete(2 * *halfSize) }))
			w.LogDuration(fmt.Sprintf("one again, after a cut of %v", mended.Sub(cut).Round(time.Second)), mended, rejoin)
			if after := identities(w); after != before {
				t.Errorf("the node IDs have changed, so a sidecar was restarted:\n%s\n%s", before, after)
			}
			// The first calls can fail on a small machine, because the sidecars are still busy with new connections.
			wantReplies(t, w, []*localcluster.Node{left[0], right[0]}, 2**halfSize, failure)
		})
	}
}
