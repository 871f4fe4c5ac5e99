// Command app is the example application in the pods of the tests. Besides its normal work, it reports its calls and requests to
// the tests.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	commands := map[string]func(context.Context) error{
		"pause": pause, // keep the namespaces of a pod
		"serve": serve, // handle requests
		"load":  load,  // handle requests, and call all nodes repeatedly
		"once":  once,  // call all nodes once, for a Job
		"fill":  fill,  // write 2 GiB to /cache
		"web":   web,   // serve HTTP, without a client library
	}
	if len(os.Args) != 2 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: app pause|serve|load|once|fill|web")
		os.Exit(2)
	}
	if err := commands[os.Args[1]](ctx); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func pause(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func fill(ctx context.Context) error {
	f, err := os.Create("/cache/data")
	if err != nil {
		return err
	}
	block := make([]byte, 1<<20)
	for i := 0; i < 2048 && err == nil; i++ {
		_, err = f.Write(block)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	fmt.Println("written")
	return pause(ctx)
}
