package scenarios

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/examples/folder"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/nodetest"
)

// The source is the strategy of the guide, which cannot ask while its directory is missing.
func TestALoneNodeWhoseSourceCannotAskWaitsForItsAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir() + "/nodes"
		sources := []config.Source{{Kind: "folder", Options: folder.Config{Path: dir}}}
		w := startAll(t, nodetest.Options{Nodes: 1, Config: "discovery: {sources: []}", Sources: sources})
		n := w.Node(1)

		w.wantNoMajorityFor(20*time.Second, n)
		w.awaitOutput(n, time.Second, "multicall starling.ping", 3, "no result from the discovery source folder")
		w.wantNoMajorityFor(2*time.Minute, n)
		w.awaitOutput(n, time.Second, "multicall starling.ping --require serving", 3, "folder")

		check(t, os.MkdirAll(dir+"/"+n.Address(), 0o700))
		w.Sleep(time.Minute)
		w.wantMajority(true, n)
		w.must(n, "multicall starling.ping --require serving")
	})
}
