package browser

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// The README's screenshot shows round trips, so take it on an idle machine:
//
//	cd tests/e2e && go test -short=false ./browser -run Screenshot -args -figure ../../../docs/figures/page.png
var figure = flag.String("figure", "", "write the README's screenshot to this `file`")

func TestTheScreenshotOfTheReadmeIsTaken(t *testing.T) {
	if *figure == "" {
		t.Skip("it needs -figure")
	}
	w := clustertest.Start(t, localcluster.Options{Nodes: 12})
	nodes := w.Nodes()
	url, code := w.Run("page", "--socket", nodes[0].Socket())
	if code != 0 {
		t.Fatalf("starling page: exit code %d: %s", code, url)
	}
	b := visit(t, strings.TrimSpace(url))
	b.setViewport(1100, 1400)
	b.shows("#headline", "The cluster is healthy: 12 members")

	w.Meet(nodes[0], nodes[3])
	nodes[3].Kill()
	b.shows("#problems", "node-4 is down: reported down by")
	// The first round trips include new connections and the browser's start, so the picture waits for later ones.
	b.wait(`/\b[2-5]\d\ss\b/.test(document.querySelector("#members tbody").innerText)`)

	const end = `document.querySelector("#members").getBoundingClientRect().bottom`
	bottom := run(b.devTools(), chromedp.Evaluate[float64](end))
	b.setViewport(1100, int64(bottom)+12)
	if err := os.WriteFile(*figure, run(b.devTools(), chromedp.CaptureScreenshot()), 0o600); err != nil {
		t.Fatal(err)
	}
}
