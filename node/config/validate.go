package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/api/permit"
)

// socketMax is the maximum length of the path of a unix socket: the size of sun_path without the final zero (unix(7)).
const socketMax = 107

// Validate checks that required keys are set and that keys which depend on each other match. file is the name for messages.
func (c *Config) Validate(file string) error {
	v := validation{file: file}
	if c.Cluster == "" {
		v.add("cluster", "required; choose a name that no other cluster uses")
	}
	v.text("cluster", c.Cluster)
	v.text("name", c.Name)
	v.entry(c)
	v.stateGroups(c)
	v.address("listen", c.Listen, true)
	v.advertise(c.Advertise)
	v.address("http.listen", c.HTTP.Listen, true)
	v.socket("api.socket", c.API.Socket)
	v.socket("admin.socket", c.Admin.Socket)
	if mode, err := strconv.ParseUint(c.API.SocketMode(), 8, 32); err != nil || mode > 0o777 {
		v.add("api.mode", "must be octal permissions such as 0660, not %q", c.API.Mode)
	}
	if u, err := url.Parse(c.Tracing.Endpoint); c.Tracing.Endpoint != "" && (err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		v.add("tracing.endpoint", "must be a URL such as http://localhost:4318")
	}
	for _, p := range permit.Check(c.API.Rules, c.Security.Identity == "per_node") {
		v.add(p.Key, "%s", p.What)
	}
	c.Security.validate(&v, c.Listen)
	c.Discovery.validate(&v)
	c.Gateway.validate(&v)
	v.recoveries(c.Recover)
	v.repetitions(c.Repeat, c.Recover)
	v.notGreater("api.message_max", c.API.MessageMax, "api.queue_bytes", c.API.QueueBytes)
	v.notGreater("api.message_max", c.API.MessageMax, "api.reply_bytes", c.API.ReplyBytes)
	if len(v.problems) > 0 {
		return v.problems
	}
	return nil
}

func (d *Discovery) validate(v *validation) {
	names := map[string]int{}
	for i, s := range d.Sources {
		if s.Options == nil {
			continue // its kind is missing or unknown, which has been reported
		}
		key := fmt.Sprintf("discovery.sources[%d]", i)
		if first, taken := names[s.Label()]; taken {
			v.add(key+".name", "%q is already the name of discovery.sources[%d]; set a different name", s.Label(), first)
		}
		if discovery.IsReservedName(s.Label()) {
			v.add(key+".name", "%q is reserved for the addresses from discovery.cache_file; set a different name", s.Label())
		}
		names[s.Label()] = i
		if err := s.Options.Validate(); err != nil {
			for line := range strings.Lines(err.Error()) {
				v.add(key, "%s", strings.TrimSpace(line))
			}
		}
	}
}

// CheckCluster returns an error if name cannot be the name of a cluster. An empty name is allowed: the user sets it later.
func CheckCluster(name string) error {
	var v validation
	v.text("the name", name)
	if len(v.problems) == 0 {
		return nil
	}
	return errors.New(v.problems[0].Key + " " + v.problems[0].What)
}

// Label returns the name of the source, which defaults to its kind.
func (s Source) Label() string { return cmp.Or(s.Name, s.Kind) }

// NodeName returns the configured name, which defaults to the host name.
func (c *Config) NodeName() (string, error) {
	if c.Name != "" {
		return c.Name, nil
	}
	name, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("name: cannot determine the host name: %w; set name", err)
	}
	return name, nil
}

// validation collects problems.
type validation struct {
	file     string
	problems Problems
}

func (v *validation) add(key, format string, args ...any) {
	v.problems = append(v.problems, Problem{File: v.file, Key: key, What: fmt.Sprintf(format, args...)})
}

// entry compares what this node publishes about itself with the limits of the protocol between sidecars. The name is checked
// elsewhere.
func (v *validation) entry(c *Config) {
	e := protocol.Entry{Zone: c.Zone}
	for _, key := range slices.Sorted(maps.Keys(c.Tags)) {
		e.Tags = append(e.Tags, protocol.Tag{Key: key, Value: c.Tags[key]})
	}
	if c.Advertise != "" {
		e.Addrs = []string{c.Advertise}
	}
	for _, over := range e.Excess() {
		key := over.Field
		if key == "addresses" {
			key = "advertise"
		}
		v.add(key, "%s", over)
	}
}

// stateGroups checks the state groups. The node publishes each one as a tag.
func (v *validation) stateGroups(c *Config) {
	for i, name := range c.State.Groups[:min(len(c.State.Groups), protocol.MaxStateGroups)] {
		if why := api.CheckStateGroup(name); why != "" {
			v.add(fmt.Sprintf("state.groups[%d]", i), "%.70q %s", name, why)
		} else if slices.Index(c.State.Groups, name) < i {
			v.add(fmt.Sprintf("state.groups[%d]", i), "%q is listed twice", name)
		}
	}
	switch n := len(c.State.Groups); {
	case n > protocol.MaxStateGroups:
		v.add("state.groups", "has %d groups; the limit is %d", n, protocol.MaxStateGroups)
	case n > 0 && n+len(c.Tags) > protocol.MaxTags:
		v.add("state.groups", "each group needs a tag, and a node can have %d tags; remove some from tags", protocol.MaxTags)
	}
	for _, name := range protocol.StateGroups(protocol.TagList(c.Tags)) {
		v.add("tags", "the key %.70q is reserved; use state.groups", protocol.TagStateGroup+name)
	}
	for _, tag := range protocol.TagList(c.Tags) {
		if protocol.IsReservedTag(tag.Key) {
			v.add("tags", "the key %q is reserved, because sidecars set it themselves", tag.Key)
		}
	}
}

// notGreater reports a problem if a size is greater than another one.
func (v *validation) notGreater(key string, size Size, limitKey string, limit Size) {
	if size > limit {
		v.add(key, "must not be greater than %s (%s), but is %s", limitKey, limit, size)
	}
}

func (v *validation) text(key, s string) {
	if len(s) > protocol.MaxName {
		v.add(key, "has %d bytes; the limit is %d", len(s), protocol.MaxName)
	}
	if strings.ContainsFunc(s, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) }) {
		v.add(key, "%q contains spaces or invisible characters", s)
	}
}

func (v *validation) address(key, s string, zeroPort bool) {
	if s == "" {
		return
	}
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		v.add(key, "must be host:port, not %q", s)
		return
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || (n == 0 && !zeroPort) {
		v.add(key, "must have a port between 1 and 65535, not %q", s)
	}
	if ip, err := netip.ParseAddr(host); !zeroPort && (host == "" || err == nil && ip.IsUnspecified()) {
		v.add(key, "must have a host that other nodes can connect to, not %q", s)
	}
}

func (v *validation) socket(key, path string) {
	if len(path) > socketMax {
		v.add(key, "the path is %d bytes long; a unix socket allows at most %d, so use a shorter directory", len(path), socketMax)
	}
}

func loopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && ip.IsLoopback())
}
