// Serves the method job, and prints a line for each run.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/starlingmesh/starling/rpc/client"
)

func main() {
	ctx := context.Background()
	app, err := client.Dial(ctx, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	job := client.HandlerOptions{OneApplication: true}
	err = app.HandleWith(ctx, "job", job, func(context.Context, *client.Request) (client.Payload, error) {
		fmt.Println("ran")
		return client.Payload{}, nil
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("serving")
	select {}
}
