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
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/starlingmesh/starling/tests/clustertest"
)

// -screenshots writes pictures of the page, so that a person can judge it:
//
//	cd tests/e2e && go test ./browser -args -screenshots /tmp
var screenshots = flag.String("screenshots", "", "write pictures of the page into this `folder`")

// patience limits the time to wait for an event. Only a hang reaches it.
const patience = 40 * time.Second

func TestMain(m *testing.M) { clustertest.Main(m) }

// tab is a tab of a browser.
type tab struct {
	t   *testing.T
	ctx context.Context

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

// picture writes screenshots in light, dark, and as on a phone, if -screenshots is set.
func (b *tab) picture(name string) {
	b.t.Helper()
	if *screenshots == "" {
		return
	}
	for _, look := range []struct {
		name, scheme  string
		width, height int64
	}{{"light", "light", 1280, 900}, {"dark", "dark", 1280, 900}, {"phone", "light", 390, 844}} {
		scheme := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: look.scheme}}}
		if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, scheme); err != nil {
			b.t.Fatal(err)
		}
		b.do(chromedp.EmulateViewport(look.width, look.height))
		png := run(b, chromedp.FullScreenshot(100))
		file := filepath.Join(*screenshots, name+"-"+look.name+".png")
		if err := os.WriteFile(file, png, 0o600); err != nil {
			b.t.Fatal(err)
		}
	}
	b.do(chromedp.EmulateViewport(1280, 900))
}
