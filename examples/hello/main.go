// Hello serves the method hello. With an argument, it also sends that text to all nodes, and exits.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/starlingmesh/starling/rpc/client"
)

func main() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{}) // connects to $STARLING_SOCKET
	check(err)
	check(c.Handle(ctx, "hello", func(_ context.Context, r *client.Request) (client.Payload, error) {
		return client.Text("hello, " + r.Payload.String()), nil
	}))
	if len(os.Args) < 2 {
		select {} // serve until the process is stopped
	}
	text := client.Text(os.Args[1])
	serving := client.Require("serving") // omit it if instances that start or stop must run the call too

	results, err := c.Multicall(ctx, "hello", text, serving)
	check(err) // a failed node is a result, not an error
	report("multicall:", results)

	results, err = c.Abcast(ctx, "hello", text, serving, client.ConfirmHandler())
	check(err)
	report("abcast:", results)
	check(c.Close())
}

func report(kind string, results *client.Results) {
	for _, v := range results.Verdicts {
		fmt.Println(kind, v.Name, v.Verdict, v.Payload)
	}
	if err := results.Err(); err != nil {
		fmt.Println("failed:", err)
	}
	for _, name := range results.LeftOut { // an abcast cannot wait for a sidecar that restarts
		fmt.Println("left out:", name)
	}
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
