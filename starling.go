// Package starling runs a Starling node inside a Go program. The node is a full member of a cluster of sidecars, and the program uses it
// through the same client:
//
//	n, err := starling.Start(ctx, starling.Config{Cluster: "shop", Key: key, Contacts: []string{"cart-0.example:7827"}})
//	if err != nil {
//		return err
//	}
//	defer n.Close()
//	c, err := n.Client(ctx, client.Options{})
//
// The node changes nothing in the process: not the signals, not GOMAXPROCS, not the memory limit. It has no memory budget, so only the
// limits of its configuration apply. It also restarts and stalls together with the program. A sidecar avoids both, and remains the main way
// to use Starling.
package starling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/node"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/strategies/static"
)

// Config describes a node. Cluster and Key are required, unless File sets them.
type Config struct {
	// Cluster is the name of the cluster, the same on all nodes.
	Cluster string
	// Key is the pre-shared key of the cluster. [NewKey] and `starling keygen` create one.
	Key string
	// Name of this node, unique in the cluster. The default is the host name.
	Name string
	// Listen is the address for connections from other nodes. The default is ":7827". Port 0 selects a free port.
	Listen string
	// Advertise is the address (host:port) at which other nodes reach this one, for example behind NAT. The default is
	// the address of Listen. A subnet, such as "10.0.0.0/8", selects a local address in it. The node waits
	// until the machine has one.
	Advertise string
	// Zone in which this node runs, for example an availability zone. Calls can select nodes by zone.
	Zone string
	// Tags describe this node. Calls can select nodes by tag. If there are any, they replace all tags of File.
	Tags map[string]string
	// Contacts are the addresses (host:port) of some nodes of the cluster. The port defaults to 7827.
	// They are only seeds, so a call does not fail because one is missing.
	Contacts []string
	// Sources find further addresses. Each is the configuration of a strategy, for example dns.Default() with its Names set.
	Sources []discovery.Options
	// Socket is the path of a unix socket for other processes, such as the starling commands. The socket for operators is then in the
	// same directory. By default, the node has no sockets. Like a sidecar, it saves its entries in state.folder,
	// $STATE_DIRECTORY or that directory; without any of them, it saves nothing.
	Socket string
	// File is the path of a configuration file for all other keys. The fields above replace its values. The node reloads it when it
	// changes. It must have no discovery.sources. Its keys cores and log have no effect.
	File string
	// Log receives the log of the node and of its clients, with the panics of handlers. The default is slog.Default().
	Log *slog.Logger
}

// NewKey returns a new pre-shared key for [Config].
func NewKey() string { return keys.New().Reveal() }

// load returns the configuration of the node.
func (c Config) load() (config.Config, error) {
	cfg := config.Default()
	cfg.API.Socket = ""
	if c.File != "" {
		return config.Tolerate(config.LoadOver(cfg, c.File, c.override))
	}
	c.override(&cfg)
	return cfg, cfg.Validate("starling.Config")
}

// override copies the fields that are set into cfg.
func (c Config) override(cfg *config.Config) {
	cfg.Cluster = cmp.Or(c.Cluster, cfg.Cluster)
	cfg.Security.Key = cmp.Or(config.Secret(c.Key), cfg.Security.Key)
	cfg.Name = cmp.Or(c.Name, cfg.Name)
	cfg.Listen = cmp.Or(c.Listen, cfg.Listen)
	cfg.Advertise = cmp.Or(c.Advertise, cfg.Advertise)
	cfg.Zone = cmp.Or(c.Zone, cfg.Zone)
	cfg.API.Socket = cmp.Or(c.Socket, cfg.API.Socket)
	if len(c.Tags) > 0 {
		cfg.Tags = c.Tags
	}
}

func (c Config) sources() ([]config.Source, error) {
	list := slices.Clone(c.Sources)
	if len(c.Contacts) > 0 {
		contacts := static.Default()
		contacts.Contacts, contacts.Seeds = slices.Clone(c.Contacts), true
		list = append(list, contacts)
	}
	return config.SourcesOf(list)
}

// A Node is a running member of a cluster. Its methods are safe for concurrent use.
type Node struct {
	node    *node.Node
	log     *slog.Logger
	leave   context.CancelFunc
	stopped context.Context // ends when err is set
	err     error
}

// ErrStopped is returned by [Node.Ready] and [Node.Client] after the node has stopped. [Node.Wait] returns the reason.
var ErrStopped = errors.New("the node has stopped")

// Start opens the port of a node and runs the node until [Node.Close] is called. It does not wait for other nodes; [Node.Ready] does.
// ctx limits only Start itself.
func Start(ctx context.Context, c Config) (*Node, error) {
	c.Tags = maps.Clone(c.Tags) // each reload of File reads them again
	cfg, err := c.load()
	if err != nil {
		return nil, err
	}
	sources, err := c.sources()
	if err != nil {
		return nil, fmt.Errorf("starling.Config: %w", err)
	}
	log := cmp.Or(c.Log, slog.Default()) //nolint:forbidigo // the default of the program that runs the node
	inner, err := node.New(ctx, node.Options{Config: cfg, Sources: sources, Load: c.load, Log: node.UseLogger(log)})
	if err != nil {
		return nil, err
	}
	life, leave := context.WithCancel(context.WithoutCancel(ctx))
	stopped, stop := context.WithCancel(context.WithoutCancel(ctx))
	n := &Node{node: inner, log: log, leave: leave, stopped: stopped}
	go func() {
		defer stop()
		n.err = inner.Run(life)
	}()
	return n, nil
}

// Addr returns the address (host:port) at which other nodes reach this one.
func (n *Node) Addr() string {
	if addrs := n.node.Overlay().Self().Addrs; len(addrs) > 0 {
		return addrs[0]
	}
	return n.node.Overlay().Addr().String()
}

// Ready waits until the node has joined its cluster, as /readyz of a sidecar reports it. If ctx ends first, the error names what the node
// waits for.
func (n *Node) Ready(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.stopped, cancel)()
	return n.orStopped(n.node.AwaitReady(ctx))
}

// Client returns a new client that is connected to the node in memory. The options Socket, Dial and Wait have no effect. The caller must
// close the client. Without the option Log, the client writes to the log of the node.
func (n *Node) Client(ctx context.Context, o client.Options) (*client.Client, error) {
	o.Wait = false
	o.Log = cmp.Or(o.Log, n.log)
	c, err := n.node.Client(ctx, o)
	if err != nil {
		return nil, n.orStopped(err)
	}
	return c, nil
}

// orStopped returns ErrStopped with the reason if the node has stopped, and otherwise err.
func (n *Node) orStopped(err error) error {
	if n.stopped.Err() != nil {
		return errors.Join(ErrStopped, n.err)
	}
	return err
}

// Wait waits until the node has stopped. It returns nil after Close, and otherwise the reason: for example, another node has the name of
// this one, or the node has panicked.
func (n *Node) Wait() error {
	<-n.stopped.Done()
	return n.err
}

// Close finishes the running calls, leaves the cluster and stops the node. It returns what Wait returns.
func (n *Node) Close() error {
	n.node.ExpectExit() // unlike a sidecar, it does not restart next to a running application
	n.leave()
	return n.Wait()
}
