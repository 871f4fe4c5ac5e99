package client_test

import (
	"context"
	"fmt"

	"github.com/starlingmesh/starling/rpc/client"
)

// Keep a routing table of the members.
func ExampleClient_Watch() {
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{})
	if err != nil {
		panic(err)
	}
	defer c.Close()

	routes := map[string]client.Member{}
	for change, err := range c.Watch(ctx) {
		if err != nil {
			panic(err)
		}
		switch {
		case change.Event == "down", change.Event == "left", change.Member.Draining:
			delete(routes, change.Member.Name)
		default:
			routes[change.Member.Name] = change.Member
		}
		if len(routes) == 3 {
			break // a server would keep watching
		}
	}
	fmt.Println(routes["node-2"].Status)
	// Output: alive
}
