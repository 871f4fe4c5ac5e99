// The only machine that runs owns each key, and has the entries.
package main

import (
	"context"
	"errors"
	"log"

	"github.com/starlingmesh/starling/rpc/client"
)

func main() {
	ctx := context.Background()
	app, err := client.Dial(ctx, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	_, ownerErr := app.Owner(ctx, "job")
	entries, entriesErr := app.Bucket("flags").Entries(ctx)
	_, conflictsErr := app.Conflicts(ctx, "flags")
	if err := errors.Join(ownerErr, entriesErr, conflictsErr); err != nil || len(entries) != 1 {
		log.Fatal(entries, err)
	}
}
