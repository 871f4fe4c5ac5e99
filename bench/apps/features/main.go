// Command features is the agent in Go of the benchmark of features. It obeys the orders of package features.
//
//	features starling SOCKET
//	features nats URL
//	features redis ADDRESS
//
// The directories python and node have the other agents.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/bench/features"
	"github.com/starlingmesh/starling/bench/load"
)

// patience limits each wait for a sidecar or server.
const patience = 30 * time.Second

type records = []features.Record

// A step is one repetition of an order.
type step struct {
	features.Order
	index    int
	versions []records
}

func (s step) value() records { return s.versions[0] }

// entry returns what a put writes.
func (s step) entry() (key string, value records) {
	key, version := s.Written(s.index)
	return key, s.versions[version]
}

type operations map[string]func(context.Context, step) error

// arrivals counts the messages and changes that no order has awaited yet.
var arrivals atomic.Int64

func main() { load.Exit(run(context.Background(), os.Args[1], os.Args[2])) }

func run(ctx context.Context, system, address string) error {
	connect := map[string]func(context.Context, string) (operations, error){
		"starling": withStarling,
		"nats":     withNATS,
		"redis":    withRedis,
	}
	offered, err := connect[system](ctx, address)
	if err != nil {
		return err
	}
	a := agent{offered: offered, values: map[string][]records{}}
	out := json.NewEncoder(os.Stdout)
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		var result load.Result
		if err := a.obey(ctx, in.Text()); err != nil {
			result.Error = err.Error()
		}
		if err := out.Encode(result); err != nil {
			return err
		}
	}
	return nil
}

type agent struct {
	offered operations
	values  map[string][]records // by file
}

func (a agent) obey(ctx context.Context, line string) error {
	order, err := features.ParseOrder(line)
	if err != nil {
		return err
	}
	if order.Operation == "await" {
		for arrivals.Load() < int64(order.Count) {
			time.Sleep(2 * time.Millisecond)
		}
		arrivals.Add(-int64(order.Count))
		return nil
	}
	operation, ok := a.offered[order.Operation]
	if !ok {
		return fmt.Errorf("this agent has no operation %s", order.Operation)
	}
	versions, err := a.read(order.File)
	for i := 0; i < order.Count && err == nil; i++ {
		err = operation(ctx, step{order, order.First + i, versions})
	}
	return err
}

// read returns the versions of a value.
func (a agent) read(file string) ([]records, error) {
	for version := len(a.values[file]); version < features.Versions; version++ {
		text, err := os.ReadFile(features.VersionFile(file, version))
		if err != nil {
			return nil, err
		}
		value, err := decode(text)
		if err != nil {
			return nil, err
		}
		a.values[file] = append(a.values[file], value)
	}
	return a.values[file], nil
}

func decode(text []byte) (value records, err error) {
	err = json.Unmarshal(text, &value)
	return value, err
}

// arrive counts a value that was decoded. After an error it ends the agent, because no order could return that.
func arrive(_ records, err error) {
	if err != nil {
		load.Exit(err)
	}
	arrivals.Add(1)
}

func expect(got, want int) error {
	if got != want {
		return fmt.Errorf("got %d results, want %d", got, want)
	}
	return nil
}
