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

	results, err := c.Multicall(ctx, "hello", text)
	check(err) // a failed node is a result, not an error
	for _, v := range results.Verdicts {
		fmt.Println("multicall:", v.Name, v.Verdict, v.Payload)
	}

	results, err = c.Abcast(ctx, "hello", text, client.ConfirmHandler())
	check(err)
	for _, v := range results.Verdicts {
		fmt.Println("abcast:", v.Name, v.Verdict)
	}
	check(c.Close())
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
