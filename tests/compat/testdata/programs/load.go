// Calls all nodes, publishes a message and writes an entry, again and again. rolling_test.go explains the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

func main() {
	ctx := context.Background()
	app, err := client.Dial(ctx, client.Options{})
	check(err)
	check(app.Handle(ctx, "note", func(_ context.Context, r *client.Request) (client.Payload, error) {
		fmt.Println("ran", r.Payload.String())
		return client.Payload{}, nil
	}))
	events, err := app.Listen(ctx, "news")
	check(err)
	go func() {
		for e, err := range events {
			check(err)
			if e.Gap > 0 {
				fmt.Println("gap")
			} else {
				fmt.Println("received", e.Payload.String())
			}
		}
	}()
	for round := 1; ; round++ {
		id := fmt.Sprint(os.Getenv("LOAD_NAME"), ":", round)
		report := func(step string, err error) {
			if err != nil {
				fmt.Println("failed", id, err)
			} else {
				fmt.Println(step, id)
			}
		}
		results, err := app.Multicall(ctx, "note", client.Text(id), client.Timeout(time.Minute))
		if results != nil {
			for _, v := range results.Verdicts {
				fmt.Println(v.Verdict, id, v.Name)
			}
		}
		report("called", err)
		_, err = app.Publish(ctx, "news", client.Text(id))
		report("published", err)
		report("wrote", app.Bucket("rounds").Put(ctx, id, client.Text("x")))
		fmt.Println("finished", id)
		time.Sleep(200 * time.Millisecond)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
