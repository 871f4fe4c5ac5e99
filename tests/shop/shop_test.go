// Package shop_test runs the program examples/shop in real processes. The test is not next to the program, because
// users copy that directory, and cannot import this repository's internal packages.
//
// This package is not public API, and can change in any release.
package shop_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/poll"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/rpc/client/clienttest"
)

// patience is a limit that only a hang reaches. It is shorter than the cache's expiry, which would hide a lost purge.
const patience = time.Minute

const (
	first  = `{"version": "v1", "discount": 5}`
	second = `{"version": "v2", "discount": 10}`
)

var (
	binDir string
	build  = sync.OnceValues(func() ([]byte, error) {
		return exec.Command("go", "build", "-buildvcs=false", "-o", binDir, "../../examples/shop").CombinedOutput()
	})
	servesAt = regexp.MustCompile(`the shop serves" address=(\S+)\n`)
)

func TestMain(m *testing.M) {
	var err error
	if binDir, err = os.MkdirTemp("", "shop"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(binDir)
	m.Run()
}

// A shop is a running instance of the program.
type shop struct {
	t          *testing.T
	url        string
	configFile string
	logFile    string
	process    *os.Process
	wait       func() error
}

// startShops starts two instances with real sidecars, and returns the directory of the prices that they share.
func startShops(t *testing.T) (cluster *clienttest.Cluster, prices string, one, two *shop) {
	t.Helper()
	quick.SkipHeavy(t)
	t.Parallel()
	if out, err := build(); err != nil {
		t.Fatalf("build the example: %v\n%s", err, out)
	}
	cluster = clienttest.Start(t, 2)
	prices = t.TempDir()
	one = startShop(t, cluster.Socket("node-1"), prices)
	two = startShop(t, cluster.Socket("node-2"), prices)
	one.await("/users", `{"total":0,"complete":true}`)
	return cluster, prices, one, two
}

func startShop(t *testing.T, socket, prices string) *shop {
	t.Helper()
	dir := t.TempDir()
	replace(t, filepath.Join(dir, "config.json"), first)
	s := launchShop(t, dir, socket, prices)
	until(t, "the shop opens its port", s.findURL)
	return s
}

// launchShop starts the program in dir, and does not wait for it.
func launchShop(t *testing.T, dir, socket, prices string) *shop {
	t.Helper()
	s := &shop{t: t, configFile: filepath.Join(dir, "config.json"), logFile: filepath.Join(dir, "log")}
	log, err := os.Create(s.logFile)
	must(t, err)
	defer log.Close()

	command := exec.CommandContext(t.Context(), filepath.Join(binDir, "shop"))
	command.Env = []string{"STARLING_SOCKET=" + socket, "ADDRESS=127.0.0.1:0", "PRICES=" + prices}
	command.Dir = dir
	command.Stderr = log
	must(t, command.Start())
	s.process = command.Process
	s.wait = sync.OnceValue(command.Wait)
	t.Cleanup(func() {
		_ = s.wait() // the end of the test has killed it
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("the log of the shop at %s:\n%s", socket, text)
		}
	})
	return s
}

// findURL reports whether the shop has opened its port.
func (s *shop) findURL() bool {
	s.t.Helper()
	text, err := os.ReadFile(s.logFile)
	must(s.t, err)
	if match := servesAt.FindSubmatch(text); match != nil {
		s.url = "http://" + string(match[1])
	}
	return s.url != ""
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// replace changes a file in one step, as the kubelet does.
func replace(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path+".new", []byte(text), 0o600))
	must(t, os.Rename(path+".new", path))
}

func (s *shop) request(method, path, body string) string {
	s.t.Helper()
	request, err := http.NewRequestWithContext(s.t.Context(), method, s.url+path, strings.NewReader(body))
	must(s.t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	must(s.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		s.t.Fatalf("%s %s returned %s, %q and %v, want status 200", method, path, response.Status, text, err)
	}
	return strings.TrimSpace(string(text))
}

func (s *shop) await(path, want string) {
	s.t.Helper()
	until(s.t, fmt.Sprintf("GET %s returns %s", path, want), func() bool { return s.request("GET", path, "") == want })
}

// cacheApple returns the database's price of an apple, once the shop serves an older one from its cache. A node gets a
// gap after it has joined, so the first attempts may find the cache flushed.
func (s *shop) cacheApple(prices string) string {
	s.t.Helper()
	path := filepath.Join(prices, "apple")
	price := 1
	replace(s.t, path, strconv.Itoa(price))
	until(s.t, "the shop caches a price", func() bool {
		cached := s.request("GET", "/prices/apple", "")
		price++
		replace(s.t, path, strconv.Itoa(price))
		return s.request("GET", "/prices/apple", "") == cached
	})
	return strconv.Itoa(price)
}

func until(t *testing.T, what string, isDone func() bool) {
	t.Helper()
	if err := poll.Within(patience, 10*time.Millisecond, poll.True(isDone)); err != nil {
		t.Fatalf("wait until %s: %v", what, err)
	}
}

func TestANewPriceReachesEachCache(t *testing.T) {
	_, prices, one, two := startShops(t)
	one.cacheApple(prices)
	two.cacheApple(prices)

	one.request("PUT", "/prices/apple", "0.50")

	if got := one.request("GET", "/prices/apple", ""); got != "0.50" {
		t.Errorf("the writer serves %q, want its own price 0.50 at once", got)
	}
	two.await("/prices/apple", "0.50")
}

func TestAGapFlushesTheCache(t *testing.T) {
	cluster, prices, _, two := startShops(t)
	price := two.cacheApple(prices)

	// No purge is published, so only the gap after the restart can remove the old price.
	cluster.Kill("node-2")
	cluster.Start("node-2")

	two.await("/prices/apple", price)
}

func TestATotalIsCompleteOnlyWithEachInstance(t *testing.T) {
	cluster, _, one, two := startShops(t)
	one.request("PUT", "/users/ada", "")
	two.request("PUT", "/users/bob", "")
	two.request("PUT", "/users/cy", "")
	two.request("PUT", "/users/dee", "")
	two.request("DELETE", "/users/dee", "")
	one.await("/users", `{"total":3,"complete":true}`)

	cluster.Kill("node-2")
	one.await("/users", `{"total":1,"complete":false}`)
	two.await("/users", `{"total":0,"complete":false}`)

	cluster.Start("node-2")
	two.await("/users", `{"total":3,"complete":true}`)
}

func TestAReloadSucceedsOnlyWhereTheFileHasTheWantedVersion(t *testing.T) {
	cluster, _, one, two := startShops(t)
	script, err := client.Dial(t.Context(), client.Options{Socket: cluster.Socket("node-1")})
	must(t, err)
	defer script.Close()
	reload := func(timeout time.Duration) *client.Results {
		results, err := script.Multicall(t.Context(), "config.reload", client.Text("v2"), client.Timeout(timeout))
		must(t, err)
		return results
	}

	replace(t, one.configFile, second)
	until(t, "the reload succeeds on node-1", func() bool {
		results := reload(2 * time.Second)
		if results.Err() == nil {
			t.Fatal("the reload succeeded everywhere, want a failure on node-2, which has the old file")
		}
		return results.Verdicts[0].OK()
	})

	replace(t, two.configFile, second)
	if err := reload(patience).Err(); err != nil {
		t.Errorf("the reload failed with %v, want a success with both new files", err)
	}
	if got := two.request("GET", "/config", ""); got != `{"version":"v2","discount":10}` {
		t.Errorf("node-2 serves %s, want version v2", got)
	}
}

func TestAShopRegistersThenLoadsAndOnlyThenServes(t *testing.T) {
	cluster, prices, one, _ := startShops(t)
	script, err := client.Dial(t.Context(), client.Options{Socket: cluster.Socket("node-1")})
	must(t, err)
	defer script.Close()

	// A named pipe holds up the first load until the test writes to it.
	dir := t.TempDir()
	must(t, exec.CommandContext(t.Context(), "mkfifo", filepath.Join(dir, "config.json")).Run())
	late := launchShop(t, dir, cluster.Socket("node-1"), prices)
	pipe, err := os.OpenFile(late.configFile, os.O_WRONLY, 0) // returns when the shop has begun to read
	must(t, err)
	defer pipe.Close()
	replace(t, one.configFile, second)
	replace(t, late.configFile, second)

	results, err := script.Multicall(t.Context(), "config.reload", client.Text("v2"),
		client.To("node-1"), client.Timeout(time.Second))
	must(t, err)
	if results.Err() == nil || late.findURL() {
		t.Fatalf("the reload returned %v and the shop serves at %q, want both to wait for the load", results.Err(), late.url)
	}

	_, err = pipe.WriteString(first)
	must(t, err)
	must(t, pipe.Close())
	until(t, "the shop opens its port", late.findURL)
	late.await("/config", `{"version":"v2","discount":10}`)
}

func TestAChangedFileIsLoadedWithoutACall(t *testing.T) {
	_, _, one, _ := startShops(t)

	replace(t, one.configFile, second)

	one.await("/config", `{"version":"v2","discount":10}`)
}

func TestAShopStartsWithoutItsSidecarAndSendsItsPurgeLater(t *testing.T) {
	cluster, prices, _, _ := startShops(t)
	cluster.Kill("node-2")
	late := startShop(t, cluster.Socket("node-2"), prices)
	late.request("PUT", "/prices/apple", "0.50")
	late.await("/prices/apple", "0.50")

	// The shop exits with 0 only if a sidecar has accepted the purge.
	cluster.Start("node-2")
	late.await("/users", `{"total":0,"complete":true}`)
	must(t, late.process.Signal(syscall.SIGTERM))

	if err := late.wait(); err != nil {
		t.Errorf("the shop ended with %v, want an orderly stop", err)
	}
}
