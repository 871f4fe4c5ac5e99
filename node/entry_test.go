package node

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// TestEveryAcceptedConfigurationCanBeSentToOtherNodes gives every key that takes text values of lengths around every limit
// of the protocol. What the configuration accepts must fit into the frames that carry this node's directory entry: the
// codec panics on an entry that is over a limit. An error must name the key, the length and the limit.
func TestEveryAcceptedConfigurationCanBeSentToOtherNodes(t *testing.T) {
	lengths := []int{protocol.MaxTags, protocol.MaxTags + 1, protocol.MaxName, protocol.MaxName + 1, protocol.MaxValue, protocol.MaxValue + 1, 5000}
	accepted := map[string]int{} // the longest value, by key
	why := map[string]string{}   // the first refusal that names a limit, by key
	try := func(key string, n int, value any) {
		err := sendable(t, key, value)
		if err == nil {
			accepted[key] = max(accepted[key], n)
			return
		}
		if !strings.Contains(why[key], "the limit is") {
			why[key] = err.Error()
		}
	}
	for _, k := range config.Keys() {
		if k.Section || k.Source != "" || k.Type != "string" || k.Allowed() != "" {
			continue
		}
		for _, n := range lengths {
			try(k.Path, n, strings.Repeat("x", n))
			try(k.Path, n, strings.Repeat("x", n-len(".example:7827"))+".example:7827")
		}
	}
	for _, n := range lengths {
		try("tags.about", n, map[string]string{"about": strings.Repeat("x", n)})
		try("tags (key)", n, map[string]string{strings.Repeat("x", n): "v"})
		many := map[string]string{}
		for i := range n {
			many[fmt.Sprint(i)] = "v"
		}
		try("tags", n, many)
	}
	for key, limit := range map[string]int{
		"cluster": protocol.MaxName, "name": protocol.MaxName, "zone": protocol.MaxName, "advertise": protocol.MaxName,
		"tags.about": protocol.MaxValue, "tags (key)": protocol.MaxName, "tags": protocol.MaxTags,
	} {
		if accepted[key] != limit {
			t.Errorf("%s: the longest accepted value has %d, want %d", key, accepted[key], limit)
		}
		if !regexp.MustCompile(fmt.Sprintf("has %d (bytes|entries); the limit is %d", limit+1, limit)).MatchString(why[key]) {
			t.Errorf("%s: the refusal does not name the length and the limit: %s", key, why[key])
		}
	}
}

// sendable loads a configuration with one key set and, if it is accepted, starts a node of it and writes every frame that
// carries the node's own description. It returns why the configuration was rejected.
func sendable(t *testing.T, key string, value any) error {
	t.Helper()
	root := map[string]any{
		"cluster": "c", "name": "node-1", "listen": "127.0.0.1:0", "security": map[string]any{"key": keys.New().Reveal()},
	}
	section, name, nested := strings.Cut(key, ".")
	if nested && section != "tags" {
		inner, _ := root[section].(map[string]any)
		if inner == nil {
			inner = map[string]any{}
			root[section] = inner
		}
		inner[name] = value
	} else {
		root[strings.TrimSuffix(section, " (key)")] = value
	}
	text, err := json.Marshal(root) // which is YAML, too
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Parse("f", text)
	if err == nil {
		err = cfg.Validate("f")
	}
	if err != nil {
		return err
	}
	shared, err := sharedKeys(cfg)
	if err != nil {
		t.Fatalf("%s: accepted, and then: %v", key, err)
	}
	n := &Node{cfg: cfg, version: Version(), keys: shared, log: NewLogger(io.Discard, cfg.Log)}
	oc, err := n.overlayConfig(t.Context(), Options{})
	if err != nil {
		t.Fatalf("%s: accepted, and then: %v", key, err)
	}
	oc.Listen = "127.0.0.1:0"
	mesh, err := overlay.New(oc, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatalf("%s: accepted, and then: %v", key, err)
	}
	defer func() { _ = mesh.Close() }()
	roster := mesh.Roster()
	wire.Append(nil, protocol.SyncRecords{Records: []protocol.Record{{Entry: roster.Get(roster.Self).Entry}}})
	wire.Append(nil, protocol.Join{Self: mesh.Self()})
	hello := wire.AppendHello(nil, protocol.Hello{Kind: protocol.LinkOverlay, Cluster: cfg.Cluster, Self: mesh.Self(), Key: make([]byte, 32), Proof: make([]byte, 64)})
	if len(hello) > wire.HelloMax {
		t.Errorf("%s: the first frame has %d bytes, more than a peer reads", key, len(hello))
	}
	return nil
}
