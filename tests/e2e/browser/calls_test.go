package browser

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/clustertest"
)

func fail(context.Context, *client.Request) (client.Payload, error) {
	return client.Payload{}, &client.AppError{Code: "exit_1", Message: "the disk is full"}
}

// multicall calls a method from node-1. Failures of nodes are not errors.
func multicall(t *testing.T, w *clustertest.Cluster, method string, opts ...client.CallOption) *client.Results {
	t.Helper()
	results, err := w.Node(1).Client().Multicall(t.Context(), method, client.Payload{}, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return results
}

// rows returns an expression for the number of listed calls of a method.
func rows(method string) string {
	return fmt.Sprintf(`[...document.querySelectorAll('.method')].filter((m) => m.innerText === %q).length`, method)
}

func TestFailedCallsStayInView(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 1})
	for _, method := range []string{"rare", "frequent"} {
		w.Serve(w.Node(1), method, fail)
	}
	// repeat calls a method until a condition is true in the page.
	repeat := func(method, condition string) {
		t.Helper()
		w.Await(condition, patience, func() error {
			multicall(t, w, method)
			if b.eval(condition) != "true" {
				return errors.New("it is false")
			}
			return nil
		})
	}

	for range 3 {
		multicall(t, w, "rare")
	}
	b.wait(rows("rare") + " === 3")

	// The user opens a failure. Then calls of both kinds arrive, until the sidecar has dropped the opened one.
	multicall(t, w, "frequent")
	b.wait(rows("frequent") + " === 1")
	b.press(".call", "frequent")
	b.eval(`window.opened = document.activeElement`)
	repeat(localcluster.EchoMethod, rows(localcluster.EchoMethod)+" === 10")
	repeat("frequent", `/Show all 6\d calls/.test(document.querySelector('#all-calls').innerText)`)
	b.eval(`window.first = document.querySelector('.call')`)
	repeat("frequent", `!window.first.isConnected`)

	b.shows(".results", "the disk is full")
	if b.eval(`document.activeElement === window.opened`) != "true" {
		t.Error("the opened call has lost the keyboard focus")
	}
	if got := b.eval(rows("rare")); got != "3" {
		t.Errorf("the page lists %s of the 3 failures of the other method", got)
	}
	b.wait(`/not listed, of which [1-9][\d,]* failed/.test(document.querySelector('#skipped').innerText)`)
	b.picture("calls")
}

func TestCallsAndListsReportAnAbsentInstanceUntilItIsForgotten(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 3})
	if _, err := w.Node(3).Client().Listen(t.Context(), "prices"); err != nil {
		t.Fatal(err)
	}
	b.shows("#topics table", "prices")
	w.Meet(w.Node(1), w.Node(3))
	w.Node(3).Kill()
	b.shows("#problems", "have the outcome unknown") // after a minute
	b.shows("#problems li p:nth-of-type(2)", "starling forget node-3")
	b.shows("#headline", "The cluster has 1 problem")

	multicall(t, w, localcluster.EchoMethod)

	b.shows(".outcome", "outcome unknown: 2 replied, 1 left out (node-3)")
	b.wait(`document.querySelector('.outcome .bad') !== null`)
	b.press(".call", "outcome unknown")
	b.shows(".results", "node-3")
	b.shows(".results", "starling forget")
	b.shows("#topics-missing", "topics are missing from node-3 (no answer)")
	b.shows("#topics-text", "The nodes that replied know no topic")
	b.wantNoBackticks()
	b.picture("left-out")

	mustRun(t, w, w.Node(1), "forget", "node-3")
	b.shows("#headline", "The cluster is healthy: 2 members")
	b.shows("#topics-text", "None.")
	b.wait(`document.querySelector('#topics-missing').innerText === ''`)
}

func TestEachWorkerHasItsResult(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 1})
	for name, handler := range map[string]client.Handler{"good": clustertest.Echo, "broken": fail} {
		worker, err := client.Dial(t.Context(), client.Options{Socket: w.Node(1).Socket(), Application: name})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = worker.Close() }) // the test has its results
		if err := worker.Handle(t.Context(), "purge", handler); err != nil {
			t.Fatal(err)
		}
	}

	multicall(t, w, "purge", client.AllApplications())

	b.shows(".outcome", fmt.Sprintf("1 app_error exit_1 (node-1 pid %d)", os.Getpid()))
	b.press(".call", "1 replied")
	b.shows(".results li:first-child", fmt.Sprintf("node-1 (broken, pid %d)", os.Getpid()))
	b.shows(".results li:first-child", "app_error exit_1")
	b.shows(".results li:first-child", "stage: finished")
	b.shows(".results li:last-child", "node-1 (good, pid")
	b.picture("workers")
}

// redCalls is an expression for the number of calls that are marked as failed.
const redCalls = `document.querySelectorAll('.outcome .bad').length`

func TestACallThatSucceededIsNotShownAsFailed(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 3})
	w.Serve(w.Node(1), "broken", fail)
	multicall(t, w, "broken")
	b.shows(".outcome", "outcome none")

	// A drained node is excused, and with min-replies, the caller needs only some nodes.
	mustRun(t, w, w.Node(2), "drain")
	b.shows("#members-count", "1 draining")
	for range 70 {
		mustRun(t, w, w.Node(1), "multicall", localcluster.EchoMethod, "hi", "--require", "serving")
	}
	w.Serve(w.Node(3), "rare", clustertest.Echo)
	w.Await("a call with enough replies is listed", patience, func() error {
		multicall(t, w, "rare", client.MinReplies(1))
		if b.eval(rows("rare")) == "0" {
			return errors.New("the list is busy")
		}
		return nil
	})

	b.eval(`document.querySelector('#all-calls').click()`)
	b.shows("#call-list", "enough replies")
	if red := b.eval(redCalls); red != "1" || b.eval(rows("broken")) != "1" {
		t.Errorf("%s calls are marked as failed, want only that of the method broken", red)
	}
	b.press(".call", "outcome all: 2 replied, 1 excused (node-2)")
	b.shows(".results li:first-child", "excused, ")
	b.picture("excused")
}

func TestARetriedCallHasOneRow(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 3})
	mustRun(t, w, w.Node(2), "drain")
	b.shows("#members-count", "1 draining")
	var calling sync.WaitGroup
	calling.Go(func() {
		said, code := w.Run("multicall", localcluster.EchoMethod, "--retry", "if-not-executed", "--timeout", "5m",
			"--socket", w.Node(1).Socket())
		if code != 0 {
			t.Errorf("exit code %d: %s", code, said)
		}
	})
	b.press(".call", "retries")

	mustRun(t, w, w.Node(2), "drain", "--undo")
	calling.Wait()

	b.shows(".outcome", "outcome all: 3 replied")
	b.wait(`document.querySelectorAll('.results li').length === 3`)
	if n, red := b.eval(rows(localcluster.EchoMethod)), b.eval(redCalls); n != "1" || red != "0" {
		t.Errorf("the call has %s rows, of which %s are marked as failed", n, red)
	}
}

func TestARetriedCallToOneNodeHasOneRow(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 1})
	var calling sync.WaitGroup
	calling.Go(func() {
		result, err := w.Node(1).Client().Call(t.Context(), "", "late", client.Payload{},
			client.OwnerOf("key"), client.RetryIfNotExecuted(), client.Timeout(5*time.Minute))
		if err != nil || !result.OK() {
			t.Errorf("the call returns %+v, %v", result, err)
		}
	})
	b.shows(".outcome", "refused: ") // the key has no owner

	w.Serve(w.Node(1), "late", clustertest.Echo)
	calling.Wait()

	b.shows(".outcome", "1 replied, after ")
	if n, red := b.eval(rows("late")), b.eval(redCalls); n != "1" || red != "0" {
		t.Errorf("the call has %s rows, of which %s are marked as failed", n, red)
	}
}

func TestALaterCallDoesNotReplaceAFailedOne(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 1})
	// Both calls have one deadline and one payload, as those of one HTTP request can have.
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	call := func() {
		t.Helper()
		if _, err := w.Node(1).Client().Call(ctx, "node-1", localcluster.EchoMethod, client.Text("same")); err != nil {
			t.Fatal(err)
		}
	}
	mustRun(t, w, w.Node(1), "drain")
	call()
	b.shows(".outcome", "1 rejected (node-1)")

	mustRun(t, w, w.Node(1), "drain", "--undo")
	call()

	b.shows("#call-list", "1 replied")
	if n, red := b.eval(rows(localcluster.EchoMethod)), b.eval(redCalls); n != "2" || red != "1" {
		t.Errorf("two calls have %s rows, of which %s are marked as failed", n, red)
	}
}

func TestACallThatItsCallerGaveUpHasFailed(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 2})
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	w.Serve(w.Node(2), "hang", func(context.Context, *client.Request) (client.Payload, error) {
		giveUp()
		<-t.Context().Done()
		return client.Payload{}, nil
	})

	_, err := w.Node(1).Client().Multicall(ctx, "hang", client.Payload{}, client.To("node-2"),
		client.Timeout(5*time.Minute))

	if !errors.Is(err, context.Canceled) {
		t.Fatalf("the call returns %v", err)
	}
	b.shows(".outcome", "the caller gave up: 1 abandoned (node-2)")
	b.press(".call", "gave up")
	said := b.shows(".results", "find the slow node")
	if strings.Contains(said, "min-replies") || b.eval(redCalls) != "1" {
		t.Errorf("%s calls are marked as failed, and the details are:\n%s", b.eval(redCalls), said)
	}
	b.picture("gave-up")
}

func TestACallThatFailsWithoutAFailedResultSaysWhy(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 1})

	multicall(t, w, localcluster.EchoMethod, client.Expect(2))
	if _, err := w.Node(1).Client().Call(t.Context(), "nobody", "by.library", client.Payload{}); err == nil {
		t.Error("the call to an unknown node was not refused")
	}
	if said, code := w.Run("call", "nobody", "by.command", "--socket", w.Node(1).Socket()); code == 0 {
		t.Errorf("the command was not refused: %s", said)
	}

	b.wait(redCalls + " === 3")
	b.shows("#call-list", "outcome unknown: 1 replied; 1 of 2 expected nodes replied")
	for i, method := range []string{"by.command", "by.library"} {
		row := b.shows(fmt.Sprintf("#call-list > li:nth-child(%d)", i+1), "refused: ")
		if !strings.Contains(row, "nobody") || b.eval(rows(method)) != "1" {
			t.Errorf("want a row for %s, and the node's name in %q", method, row)
		}
	}
	b.press(".call", "by.library")
	b.picture("refused")
}

func TestAnOpenRowAndTheFocusStayInPlace(t *testing.T) {
	c := &crowd{size: 200}
	p, url := servePage(t, c)
	b := visit(t, url)
	b.shows("#topics table", "cart-1")
	c.call(p, 1)
	b.eval(`document.documentElement.style.scrollBehavior = 'auto'`) // a smooth scroll to the focus would move the row
	b.press(".call", "cache.clear")
	b.eval(`window.opened = document.activeElement, opened.scrollIntoView({ behavior: 'instant', block: 'center' })`)
	const position = `opened.getBoundingClientRect().top`

	// Each new call is listed above the open one. The members above the list change too.
	for i, prepare := range []string{"0", "opened.blur()", "0"} {
		b.eval(prepare)
		before := b.eval(position)
		c.call(p, uint64(i+2))
		b.wait(fmt.Sprintf("%s === %d", rows("cache.clear"), i+2))

		if b.eval(fmt.Sprintf("Math.abs(%s - %s) < 2", position, before)) != "true" {
			t.Errorf("call %d has moved the open row from %s to %s px", i+2, before, b.eval(position))
		}
	}
}
