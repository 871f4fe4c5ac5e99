package browser

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// -screenshots writes pictures of the page, so that a person can judge it:
//
//	cd tests/e2e && go test ./browser -args -screenshots /tmp
var screenshots = flag.String("screenshots", "", "write pictures of the page into this `folder`")

// patience limits the time to wait for an event. Only a hang reaches it.
const patience = clustertest.HangTimeout

// widths are those of a phone, a tablet and a laptop, in pixels.
var widths = []int64{360, 820, 1280}

func TestMain(m *testing.M) { clustertest.Main(m) }

// tab is a tab of a browser.
type tab struct {
	t   *testing.T
	ctx context.Context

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
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Skip("there is no browser: install Debian's package chromium")
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program), chromedp.WindowSize(1280, 900),
		chromedp.WSURLReadTimeout(patience), chromedp.Flag("lang", "en"))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium's sandbox does not work for root
	}
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	b := &tab{t: t, ctx: ctx}
	messages := chromedp.Console(ctx)
	var reading sync.WaitGroup
	reading.Go(func() {
		for m, err := range messages {
			if err != nil {
				return // the browser has ended
			}
			if b.losesSidecar.Load() && strings.Contains(m.String(), "net::ERR_") {
				continue
			}
			b.mu.Lock()
			b.problems = append(b.problems, m.String())
			b.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		cancel()
		reading.Wait()
		if len(b.problems) > 0 {
			t.Errorf("the page caused errors in the browser:\n%s", strings.Join(b.problems, "\n"))
		}
	})
	b.do(chromedp.Navigate(url))
	return b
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

func (b *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	run(b, chromedp.Steps(actions...))
}

// run returns the result of an action. If the action fails, the test ends.
func run[T any](b *tab, action chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		text, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string](`document.body.innerText`)) // the test fails anyway
		b.t.Fatalf("%v; the page shows:\n%s", err, text)
	}
	return result
}

// wait waits until a JavaScript expression is true.
func (b *tab) wait(condition string) {
	b.t.Helper()
	b.do(chromedp.Poll[chromedp.Void](condition, chromedp.WithPollingInterval(50*time.Millisecond), chromedp.WithPollingTimeout(patience)))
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
	return run(b, chromedp.Evaluate[string]("String("+expression+")"))
}

// picture writes screenshots at each width, light and dark, if -screenshots is set.
func (b *tab) picture(name string) {
	b.t.Helper()
	if *screenshots == "" {
		return
	}
	for _, scheme := range []string{"dark", "light"} {
		features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}
		media := emulation.SetEmulatedMediaParams{Features: features}
		if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, media); err != nil {
			b.t.Fatal(err)
		}
		for _, width := range widths {
			b.resize(width)
			file := filepath.Join(*screenshots, fmt.Sprintf("%s-%d-%s.png", name, width, scheme))
			if err := os.WriteFile(file, run(b, chromedp.FullScreenshot(100)), 0o600); err != nil {
				b.t.Fatal(err)
			}
		}
	}
}
