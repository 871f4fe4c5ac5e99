package scenarios

import (
	"context"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/nodetest"
)

// entryOfTwoMachines lists one SRV target with the addresses of the first node and of another machine.
type entryOfTwoMachines struct{}

func (entryOfTwoMachines) Validate() error { return nil }

func (entryOfTwoMachines) Source(discovery.Sidecar) (discovery.Source, error) {
	entry := discovery.Candidate{Key: "web.test:7827", Addrs: []string{"10.0.0.1:7827", "203.0.113.2:7827"}}
	poll := discovery.NewPoll(time.Second, time.Second, time.Second, func(context.Context) discovery.Round {
		return discovery.Round{Seen: discovery.Complete{Candidates: []discovery.Candidate{entry}}}
	})
	return discovery.Source{Strategy: poll}, nil
}

func TestCheckPrintsANoteIfTheOwnEntryHasAddressesOfOtherMachines(t *testing.T) {
	sources := []config.Source{{Kind: "dns", Options: entryOfTwoMachines{}}}
	o := nodetest.Options{Nodes: 1, Config: "discovery: {sources: []}", Sources: sources}
	inCluster(t, o, func(t *testing.T, w world) {
		said, _ := w.run(w.Node(1), "check") // it fails because of the virtual clock
		said = oneLine(said)

		wantWords(t, "the check", said, "note this node's entry", "takes web.test:7827 for itself", "203.0.113.2:7827")
	})
}
