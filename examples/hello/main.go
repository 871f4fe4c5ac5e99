// Hello serves two methods. Given a name, it calls them on all nodes and exits.
package main

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/starlingmesh/starling/rpc/client"
)

// hello returns a number of this instance, such as how many users it has.
func hello(context.Context, any) (int, error) { return 42, nil }

func greet(_ context.Context, name string) (struct{}, error) {
	fmt.Println("hello,", name)
	return struct{}{}, nil
}

func main() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{}) // connects to $STARLING_SOCKET
	check(err)
	check(c.Handle(ctx, "hello", client.JSONHandler(hello)))
	check(c.Handle(ctx, "greet", client.JSONHandler(greet)))
	if len(os.Args) < 2 {
		select {} // serve until the process is stopped
	}

	serving := client.Require(client.RequireServing)
	replies, results, err := client.MulticallJSON[int](ctx, c, "hello", nil, serving)
	check(err) // a failed node is a result, not an error
	for _, reply := range replies {
		fmt.Println(reply.Node, "replied", reply.Value)
	}
	for _, result := range results.Verdicts {
		if !result.OK() {
			fmt.Println(result.Name, result.Verdict)
		}
	}

	name := client.Text(os.Args[1])
	greeted, err := c.Abcast(ctx, "greet", name, serving, client.ConfirmHandler())
	check(err)
	check(cmp.Or(results.Err(), greeted.Err()))
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
