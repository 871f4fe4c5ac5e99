package discovery

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
)

// DefaultPort is the port on which sidecars accept connections from each other by default. IANA has not assigned it.
const DefaultPort = 7827

// Options are the keys of one kind of source in the configuration file. Each strategy has a struct for them. The comments of its
// fields are the documentation for users, and the tags yaml, range, oneof and eg define the names and the valid values.
type Options interface {
	// Validate returns an error for each rule that the tags cannot express. Each error begins with the name of the key.
	Validate() error
	// Source creates the source. It does not query it.
	Source(Sidecar) (Source, error)
}

// Kind is one kind of source in the configuration file.
type Kind struct {
	Name     string
	Main     string         // key without which the source finds nothing; config.example.yaml shows it
	Defaults func() Options // returns a pointer to the options of the kind, with their defaults
}

// Sidecar describes the sidecar that uses a source.
type Sidecar struct {
	Cluster string // name of the cluster
	// ID of the node. It is empty for a command that only queries a source: other nodes must not try to connect to it.
	ID   string
	Name string // name of the node
	Zone string // can be empty
	// Addrs returns the current addresses of the node ("host:port"), the preferred one first. They can change at any time.
	// There can be none before the strategy runs.
	Addrs func() []string
	// Toward can be nil. A source that must send Addrs before it has found a node calls it with addresses on the machines
	// of other nodes. Unless the configuration sets them, Addrs soon has the address from which this node reaches those.
	Toward func(addrs []netip.AddrPort)
	// Keys returns encryption keys that are derived from the pre-shared keys of the cluster, the one to encrypt with first. Each
	// purpose has its own. A cluster that uses certificates has none. The keys can change at any time.
	Keys  func(purpose string) [][]byte
	Relay Relay // nil for a command
	Log   *slog.Logger
}

// Relay sends messages to the other nodes of the cluster. Its methods can be called from any goroutine and do not block.
type Relay interface {
	// Self returns the ID of the local node.
	Self() string
	// Members returns the IDs of the live members, in any order.
	Members() []string
	// Join calls receive for each message that another node sends to the channel, until leave is called. receive must not block.
	// send sends a message to all other nodes that have joined the channel. Messages can get lost.
	Join(channel string, receive func(from string, data []byte)) (send func(data []byte), leave func())
}

// Validation collects the errors in a configuration.
type Validation []error

// Check adds an error if ok is false.
func (v *Validation) Check(ok bool, format string, args ...any) {
	if !ok {
		*v = append(*v, fmt.Errorf(format, args...))
	}
}

// Err returns all errors, or nil.
func (v Validation) Err() error { return errors.Join(v...) }
