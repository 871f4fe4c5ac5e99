// Command dskit runs the key-value store of Grafana's dskit (package kv/memberlist) and its application in one process, as Mimir, Loki
// and Tempo do. It is a module of its own, because dskit replaces the memberlist package, which Serf also uses.
//
//	dskit HOST CONTACT...   listens at HOST, and joins the cluster of the nodes at the contacts
package main

import (
	"context"
	"flag"
	"os"
	"time"

	"github.com/go-kit/log"
	"github.com/grafana/dskit/kv/codec"
	"github.com/grafana/dskit/kv/memberlist"
	"github.com/grafana/dskit/services"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/starlingmesh/starling/bench/load"
)

// key is the key of the only value, which has all entries. The members of a hash ring are stored in the same way.
const key = "bench"

func main() { load.Exit(run(context.Background(), os.Args[1], os.Args[2:])) }

// run uses the default configuration, which has no TLS.
func run(ctx context.Context, host string, contacts []string) error {
	var config memberlist.KVConfig
	config.RegisterFlags(flag.NewFlagSet("", flag.ContinueOnError)) // sets the default values
	config.TCPTransport.BindAddrs, config.JoinMembers, config.Codecs = []string{host}, contacts, []codec.Codec{format{}}
	store := memberlist.NewKV(config, log.NewNopLogger(), noDNS{}, prometheus.NewRegistry())
	if err := services.StartAndAwaitRunning(ctx, store); err != nil {
		return err
	}
	client, err := memberlist.NewClient(store, format{})
	if err != nil {
		return err
	}
	app := load.Application{
		Caller: func() (load.Call, error) {
			return func(ctx context.Context, _ load.Request) (int, error) {
				value, err := client.Get(ctx, key)
				if entries, ok := value.(bucket); err != nil || !ok || entries[load.Key(0)].value == nil {
					return 0, err
				}
				return 1, nil
			}, nil
		},
		Put: func(ctx context.Context, name string, value []byte) error {
			return client.CAS(ctx, key, func(any) (any, bool, error) { return bucket{name: {value, time.Now().UnixNano()}}, true, nil })
		},
	}
	go client.WatchKey(ctx, key, func(value any) bool {
		if entries, ok := value.(bucket); ok {
			for _, e := range entries {
				app.Inbox.Add(e.value) // it ignores those that it has
			}
		}
		return true
	})
	return app.Serve(ctx)
}

// noDNS is a provider for contacts that are addresses.
type noDNS struct{}

func (noDNS) Resolve(context.Context, []string) error { return nil }
func (noDNS) Addresses() []string                     { return nil }
