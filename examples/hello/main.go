// Hello serves two methods. Given a name, it calls them on all nodes and exits.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/starlingmesh/starling/rpc/client"
)

// hello stands in for a real figure, such as this instance's user count.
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

	results, err := c.Multicall(ctx, "hello", client.Payload{})
	check(err) // a failed node is a result, not an error
	for _, result := range results.Verdicts {
		if result.OK() {
			fmt.Println(result.Name, "replied", result.Payload)
		} else {
			fmt.Println(result.Name, result.Verdict)
		}
	}

	name := client.Text(os.Args[1])
	greeted, err := c.Abcast(ctx, "greet", name, client.ConfirmHandler())
	check(err)

	check(results.Err()) // exits with 1 if the call failed on any node
	check(greeted.Err())
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
