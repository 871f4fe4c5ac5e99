package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// These examples assume the test cluster of `starling dev`.
//
//nolint:gochecknoinits // it must be in this file, which the checks of compatibility replace
func init() { otherMethods = "; it has handlers for demo.echo, demo.sleep" }

// Call a method on every node and print the result of each.
//
//nolint:lll // a line of the output cannot be wrapped
func ExampleClient_Multicall() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{Application: "cache-report"})
	if err != nil {
		fmt.Println(err) // lists the sockets that were tried
		return
	}
	defer c.Close()

	results, err := c.Multicall(ctx, "cache.size", client.Text(""), client.Timeout(time.Minute))
	if err != nil {
		fmt.Println(err) // no results; handlers may have run, unless this is a *client.Error
		return
	}
	for _, v := range results.Verdicts {
		if v.OK() {
			fmt.Println(v.Name, v.Payload)
		}
	}
	if err := results.Err(); err != nil {
		fmt.Println("failed:", err)
	}
	// Output:
	// node-1 42
	// node-2 17
	// failed: 2 of 3 replied; node-3: no_handler (no application on this node serves cache.size; it has handlers for demo.echo, demo.sleep)
}

// Send a one-way message to a method on every node. Only a confirmation gives a result for each.
func ExampleClient_Abcast() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	results, err := c.Abcast(ctx, "cache.size", client.Text(""), client.ConfirmHandler(), client.Timeout(time.Minute))
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, v := range results.Verdicts {
		fmt.Println(v.Name, v.Verdict)
	}
	fmt.Println("outcome:", results.Outcome)
	// Output:
	// node-1 delivered
	// node-2 delivered
	// node-3 no_handler
	// outcome: some
}

// Share an entry with all nodes, and read the entries of all nodes.
func ExampleClient_Bucket() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close() // deletes the entry

	online := c.Bucket("online")
	if err := online.Hold(ctx, "user:45", client.Text("web")); err != nil {
		fmt.Println(err)
		return
	}
	everyone, err := online.Mirror(ctx) // a copy, which stays current until ctx ends
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, entry := range everyone.Get("user:45") {
		fmt.Println(entry.Key, "is online on", entry.Node)
	}
	// Output: user:45 is online on node-1
}

// Serve a method. The caller receives an AppError unchanged.
func ExampleClient_Handle() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	users := map[string]string{"42": "Ada"}
	err = c.Handle(ctx, "user.name", func(_ context.Context, r *client.Request) (client.Payload, error) {
		name, ok := users[r.Payload.String()]
		if !ok {
			return client.Payload{}, &client.AppError{Code: "not_found", Message: "no user " + r.Payload.String()}
		}
		return client.Text(name), nil
	})
	if err != nil {
		fmt.Println(err)
		return
	}

	for _, id := range []string{"42", "43"} {
		v, err := c.Call(ctx, c.Node().Name, "user.name", client.Text(id))
		if err != nil {
			fmt.Println(err)
			return
		}
		if err := v.Check(); err != nil {
			fmt.Println("error:", err)
		} else {
			fmt.Println("reply:", v.Payload)
		}
	}
	// Output:
	// reply: Ada
	// error: node-1: app_error (not_found: no user 43)
}

// Invalidate cache entries when a message arrives, and the whole cache when messages were missed.
func ExampleClient_Subscribe() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	cache := map[string]string{"user:42": "Ada", "user:43": "Grace"}
	for e, err := range c.SubscribeWith(ctx, "cache.invalidate", client.SkipWhenSlow()) {
		if err != nil {
			fmt.Println(err)
			return
		}
		if e.Gap > 0 {
			clear(cache)
			continue
		}
		delete(cache, e.Payload.String())
		fmt.Println(e.Origin, "changed", e.Payload, "and the cache has", len(cache), "entry")
		break // a real application continues
	}
	// Output:
	// node-1 changed user:42 and the cache has 1 entry
}

// Publish many messages. Without NoWait, each one would wait until the sidecar has accepted it.
func ExampleNoWait() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	for price := range 1000 {
		if _, err := c.Publish(ctx, "prices", client.Text(strconv.Itoa(price)), client.NoWait()); err != nil {
			fmt.Println(err) // the error of an earlier message
			return
		}
	}
	if err := c.Flush(ctx); err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("the sidecar has accepted all messages")
	// Output:
	// the sidecar has accepted all messages
}

// Use the first reply and cancel the call on the other nodes.
func ExampleClient_MulticallStream() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	for v, err := range c.MulticallStream(ctx, "search", client.Text("starling"), client.InGroup("index"), client.Sample(3)) {
		if err != nil {
			fmt.Println(err)
			return
		}
		if v.OK() {
			fmt.Println(v.Name, v.Payload)
			break
		}
	}
}

// Repeat a call that must not run twice, until the timeout, but only if the handler did not run.
func ExampleRetryIfNotExecuted() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	v, err := c.Call(ctx, "", "account.debit", client.Text("7"), client.OwnerOf("alice"), client.InGroup("accounts"), client.RetryIfNotExecuted())
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(v.Verdict, v.Payload)
}

// Serve a method and its recovery. The sidecars have `recover: {cache.delete: cache.clear}`.
func ExampleClient_Handle_recovery() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	var cache sync.Map
	deleteKey := func(_ context.Context, r *client.Request) (client.Payload, error) {
		cache.Delete(r.Payload.String())
		return client.Payload{}, nil
	}
	clearAll := func(context.Context, *client.Request) (client.Payload, error) {
		cache.Clear()
		return client.Payload{}, nil
	}
	err = errors.Join(c.Handle(ctx, "cache.delete", deleteKey), c.Handle(ctx, "cache.clear", clearAll))
	fmt.Println("error:", err)
	// Output: error: <nil>
}

// A web server that starts also without a sidecar, and runs a job in one of its instances.
func ExampleClient_Lead() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	c, err := client.Dial(ctx, client.Options{Application: "web", Optional: true})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	flags := c.Bucket("flags").OptionalMirror(ctx) // empty and incomplete until there is a sidecar
	if err := c.Bucket("services").OptionalHold(ctx, "web", client.Text("10.0.0.7:8080")); err != nil {
		fmt.Println(err) // the sidecar has refused the entry
		return
	}

	go func() { // one process in the cluster runs the job
		err := c.Lead(ctx, "reports", func(ctx context.Context) error {
			for {
				select {
				case <-time.After(time.Minute):
					fmt.Println("create a report")
				case <-ctx.Done(): // the role is lost, and Lead waits for it again
					return nil
				}
			}
		})
		if ctx.Err() == nil && !errors.Is(err, client.ErrClosed) {
			fmt.Println(err)
		}
	}()

	http.HandleFunc("/sale", func(w http.ResponseWriter, _ *http.Request) {
		sale, _ := flags.Value("sale")
		fmt.Fprintln(w, sale.String() == "on")
	})
	server := &http.Server{Addr: "localhost:8080", ReadHeaderTimeout: time.Minute}
	fmt.Println(server.ListenAndServe())
}

func ExampleMulticallJSON() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	if err := printStock(ctx, c, map[string]int{"apple": 12}); err != nil {
		fmt.Println(err)
	}
}

func printStock(ctx context.Context, c *client.Client, stock map[string]int) error {
	count := func(_ context.Context, item string) (int, error) { return stock[item], nil }
	if err := c.Handle(ctx, "stock", client.JSONHandler(count)); err != nil {
		return err
	}
	replies, _, err := client.MulticallJSON[int](ctx, c, "stock", "apple")
	if err != nil {
		return err // also if a node or a worker has failed
	}
	for _, reply := range replies {
		fmt.Println(reply.Node, reply.Value)
	}
	return nil
}
