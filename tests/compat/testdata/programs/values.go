// Each value opens as with package json.
package main

import (
	"log"

	"github.com/starlingmesh/starling/rpc/client"
)

func main() {
	var event map[string]any
	if err := client.Text(`{"at": 1700000000123456789}`).Decode(&event); err != nil {
		log.Fatal(err)
	}
}
