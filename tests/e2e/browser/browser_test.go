package browser

import (
	"flag"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// -screenshots writes pictures of the page, so that a person can judge it:
//
//	cd tests/e2e && go test ./browser -args -screenshots /tmp
var screenshots = flag.String("screenshots", "", "write pictures of the page into this `folder`")

var inFirefox = flag.Bool("firefox", false, "use Firefox instead of Chromium")

// patience limits the time to wait for an event. Only a hang reaches it.
const patience = clustertest.HangTimeout

// widths are those of a phone, a tablet and a laptop, in pixels.
var widths = []int64{360, 820, 1280}

func TestMain(m *testing.M) { clustertest.Main(m) }

// A driver controls the current tab of a browser. Its methods end the test if the browser fails.
type driver interface {
	navigate(url string)
	// newTab opens an empty tab, which becomes the current one.
	newTab()
	// evaluate returns the value of an expression whose type is string.
	evaluate(expression string) string
	// typeKeys presses a key for each character. "\t" is the Tab key, and "\r" is Enter.
	typeKeys(keys string)
	setViewport(width, height int64)
}

// tab is a tab of a browser.
type tab struct {
	driver

	t *testing.T

	losesSidecar atomic.Bool // the test kills the sidecar, so network errors are expected

	mu       sync.Mutex // guards the rest
	problems []string   // exceptions and messages in the console, for example about violations of the Content-Security-Policy
}

// visit opens a page in a browser that ends with the test. The test fails if the page causes an error.
func visit(t *testing.T, url string) *tab {
	t.Helper()
	if testing.Short() {
		t.Skip("with -short, no browser is started")
	}
	b := &tab{t: t}
	t.Cleanup(func() {
		if len(b.problems) > 0 {
			t.Errorf("the page caused errors in the browser:\n%s", strings.Join(b.problems, "\n"))
		}
	})
	if *inFirefox {
		b.driver = startFirefox(t, b.noteProblem)
	} else {
		b.driver = startChromium(t, b.noteProblem)
	}
	b.navigate(url)
	return b
}

func (b *tab) noteProblem(message string) {
	if b.losesSidecar.Load() && strings.Contains(message, "net::ERR_") {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.problems = append(b.problems, message)
}

// visitCluster starts a cluster, and opens the page of its first node.
func visitCluster(t *testing.T, o localcluster.Options) (*clustertest.Cluster, *tab) {
	t.Helper()
	if testing.Short() {
		t.Skip("with -short, no browser is started")
	}
	w := clustertest.Start(t, o)
	return w, visit(t, mustRun(t, w, w.Node(1), "page"))
}

// mustRun runs a command with a node's socket, and returns its output.
func mustRun(t *testing.T, w *clustertest.Cluster, n *localcluster.Node, args ...string) string {
	t.Helper()
	said, code := w.Run(append(args, "--socket", n.Socket())...)
	if code != 0 {
		t.Fatalf("starling %v: exit code %d: %s", args, code, said)
	}
	return strings.TrimSpace(said)
}

// wait waits until a JavaScript expression is true.
func (b *tab) wait(condition string) {
	b.t.Helper()
	for end := time.Now().Add(patience); b.eval("Boolean("+condition+")") != "true"; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatalf("%s stays false; the page shows:\n%s", condition, b.eval("document.body.innerText"))
		}
	}
}

// shows waits until the element has the text, and returns its whole text.
func (b *tab) shows(selector, text string) string {
	b.t.Helper()
	b.wait(fmt.Sprintf("document.querySelector(%q)?.innerText.includes(%q)", selector, text))
	return b.eval(fmt.Sprintf("document.querySelector(%q).innerText", selector))
}

// eval returns the value of an expression as text.
func (b *tab) eval(expression string) string {
	b.t.Helper()
	return b.evaluate("String((" + expression + "))")
}

// typeInto types a text into a field.
func (b *tab) typeInto(selector, text string) {
	b.t.Helper()
	b.eval(fmt.Sprintf("document.querySelector(%q).focus()", selector))
	b.typeKeys(text)
}
