// Hello serves the method hello. With an argument, it calls all instances, sends them a greeting, and exits.
package main

import (
	"cmp"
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
		fmt.Print(r.Payload)
		return client.Text("42"), nil // a number of this instance, such as its users
	}))
	if len(os.Args) < 2 {
		select {} // serve until the process is stopped
	}
	serving := client.Require("serving") // an instance that starts or stops has no users
	numbers, err := c.Multicall(ctx, "hello", client.Text(""), serving)
	check(err) // a failed node is a result, not an error
	for _, v := range numbers.Verdicts {
		fmt.Println(v.Name, v.Verdict, v.Payload)
	}
	greeted, err := c.Abcast(ctx, "hello", client.Text("hello, "+os.Args[1]+"\n"), serving, client.ConfirmHandler())
	check(err)
	check(cmp.Or(numbers.Err(), greeted.Err()))
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
