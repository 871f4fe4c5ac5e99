package browser

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// chromium is a driver that uses the Chrome DevTools Protocol.
type chromium struct {
	t   *testing.T
	ctx context.Context // of the current tab
}

// startChromium starts a browser that ends with the test, and passes the first tab's console to complain.
func startChromium(t *testing.T, complain func(string)) *chromium {
	t.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Skip("there is no browser: install Debian's package chromium")
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program), chromedp.WindowSize(1280, 900),
		chromedp.WSURLReadTimeout(patience), chromedp.Flag("lang", "en"))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium's sandbox does not work for root
	}
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	messages := chromedp.Console(ctx)
	var reading sync.WaitGroup
	reading.Go(func() {
		for m, err := range messages {
			if err != nil {
				return // the browser has ended
			}
			complain(m.String())
		}
	})
	t.Cleanup(func() {
		cancel()
		reading.Wait()
	})
	return &chromium{t, ctx}
}

// run returns the result of an action. If the action fails, the test ends.
func run[T any](c *chromium, action chromedp.Action[T]) T {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, patience)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		c.t.Fatal(err)
	}
	return result
}

func (c *chromium) navigate(url string) {
	c.t.Helper()
	run(c, chromedp.Steps(chromedp.Navigate(url)))
}

func (c *chromium) newTab() {
	c.t.Helper()
	ctx, cancel := chromedp.NewContext(c.ctx)
	c.t.Cleanup(cancel)
	c.ctx = ctx
	if _, err := chromedp.Run(ctx, chromedp.Steps()); err != nil { // without a timeout, which would close the tab
		c.t.Fatal(err)
	}
}

func (c *chromium) evaluate(expression string) string {
	c.t.Helper()
	return run(c, chromedp.Evaluate[string](expression))
}

func (c *chromium) typeKeys(keys string) {
	c.t.Helper()
	run(c, chromedp.KeyEvent(keys))
}

func (c *chromium) setViewport(width, height int64) {
	c.t.Helper()
	run(c, chromedp.EmulateViewport(width, height))
}

// devTools returns the driver for what only Chromium can do. With another browser, it skips the rest of the test.
func (b *tab) devTools() *chromium {
	b.t.Helper()
	c, ok := b.driver.(*chromium)
	if !ok {
		b.t.Skip("the rest of this test needs Chromium")
	}
	return c
}

// picture writes screenshots at each width, light and dark, if -screenshots is set.
func (b *tab) picture(name string) {
	b.t.Helper()
	if *screenshots == "" {
		return
	}
	c := b.devTools()
	for _, scheme := range []string{"dark", "light"} {
		features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}
		media := emulation.SetEmulatedMediaParams{Features: features}
		if _, err := chromedp.Call(c.ctx, emulation.SetEmulatedMedia, media); err != nil {
			b.t.Fatal(err)
		}
		for _, width := range widths {
			b.resize(width)
			file := filepath.Join(*screenshots, fmt.Sprintf("%s-%d-%s.png", name, width, scheme))
			if err := os.WriteFile(file, run(c, chromedp.FullScreenshot(100)), 0o600); err != nil {
				b.t.Fatal(err)
			}
		}
	}
}
