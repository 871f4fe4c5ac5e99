// Command program prints the path of a server program. It builds the program if the cache does not contain it:
//
//	go run -C tests/e2e/kube ./build/program coredns
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"

	"github.com/starlingmesh/starling/tests/e2e/kube/build"
)

func main() {
	names := os.Args[1:]
	if len(names) == 0 {
		names = build.Names()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	for _, name := range names {
		path, err := build.Program(ctx, name, os.Stderr)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		fmt.Println(path)
	}
}
