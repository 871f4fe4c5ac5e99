package shared

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// fataler is the part of testing.T and rapid.T that a cluster needs.
type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

// cluster has nodes that write and exchange entries. It is an oracle that never merges anything: it knows which writes each node has
// heard of, and which writes each writer had heard of.
type cluster struct {
	t      fataler
	cfg    Config
	rng    *rand.Rand
	now    time.Time
	began  time.Time
	synced time.Time // when all nodes had heard of all writes
	nodes  []*node
	starts int
	writes []write
	sent   []message // on their way; they can arrive at any time, or never
}

type node struct {
	*Store
	skew  time.Duration
	heard map[string]set // by key
}

// set has indexes of writes.
type set map[int]bool

type write struct {
	protocol.WriteShared
	by       peer.ID
	stamp    uint64
	heard    set // by the writer before
	replaces set // the writes that the application had read
}

type message struct {
	entry entry
	heard set
}

// The keys, one for each policy.
const lww, siblings, counter = "lww", "siblings", "counter"

func newCluster(t fataler, seed uint64, size int, cfg Config) *cluster {
	c := &cluster{t: t, cfg: cfg, rng: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1_000_000_000, 0)}
	c.began, c.synced = c.now, c.now
	for range size {
		c.start()
	}
	return c
}

func (c *cluster) start() *node {
	c.starts++
	n := &node{Store: New(c.cfg, peer.ID{byte(c.starts * 37), byte(c.starts)}), heard: map[string]set{}}
	n.skew = time.Duration(c.rng.Int64N(int64(c.cfg.skew()))) - c.cfg.skew()/2
	c.nodes = append(c.nodes, n)
	return n
}

func (c *cluster) clock(n *node) time.Time { return c.now.Add(n.skew) }

func (n *node) copyOf(key string) entry {
	if e := n.get(key); e != nil {
		return *e
	}
	return entry{Key: key}
}

func (n *node) hear(key string, heard set) {
	if n.heard[key] == nil {
		n.heard[key] = set{}
	}
	maps.Copy(n.heard[key], heard)
}

// write writes on one node. The application has read the entry on a node before, which can be another one.
func (c *cluster) write(n, read *node, w protocol.WriteShared) {
	id := len(c.writes)
	n.Wake(c.clock(n))
	// The first addition after the end deletes the others, unless the node has dropped them.
	if w.Op == protocol.SharedAdd && c.hasEnded(n, w.Key) && n.get(w.Key) != nil {
		removal := write{Key: w.Key, Op: protocol.SharedRemove, by: n.self, heard: maps.Clone(n.heard[w.Key])}
		c.writes = append(c.writes, removal)
		n.hear(w.Key, set{id: true})
		id++
	}
	record := write{WriteShared: w, by: n.self, heard: maps.Clone(n.heard[w.Key]), replaces: maps.Clone(read.heard[w.Key])}
	if w.Op == protocol.SharedAdd {
		record.replaces = nil
	}
	if read != n {
		e := read.copyOf(w.Key)
		w.Seen = e.Seen()
	}
	if refused := n.Write(c.clock(n), &w); refused != "" {
		return
	}
	e := n.copyOf(w.Key)
	record.stamp = newest(&e)
	c.writes = append(c.writes, record)
	n.hear(w.Key, record.replaces) // the application has brought the knowledge along
	n.hear(w.Key, set{id: true})
	c.send(n, w.Key)
	c.check(n)
}

// replace ends the oldest node and starts another one. If the old one leaves, its lanes go through heir to the new one. Its seals arrive at any
// time, or never.
func (c *cluster) replace(heir *node, leaves bool) {
	old := c.nodes[0]
	c.nodes = c.nodes[1:]
	n := c.start()
	if !leaves {
		return
	}
	lanes, keys := old.ReleaseLanes(c.clock(old), heir.self)
	for _, key := range keys {
		c.send(old, key)
		if c.rng.IntN(2) == 0 {
			c.deliver(n, c.sent[len(c.sent)-1])
		}
	}
	for _, lane := range lanes {
		heir.AcceptLane(lane)
	}
	if lane, ok := heir.GrantLane(n.self, counter); ok {
		n.AcceptLane(lane)
	}
}

// send sends the update of a key.
func (c *cluster) send(n *node, key string) {
	if e, ok := n.Update(key); ok {
		heard, sum := maps.Clone(n.heard[key]), int64(0)
		for _, count := range e.Counts {
			sum += count.Sum
		}
		// Not in the message are counts of other nodes, and those that were combined. A new node gets them when it pulls.
		maps.DeleteFunc(heard, func(i int, _ bool) bool { return c.writes[i].Op == protocol.SharedAdd && sum&c.writes[i].Add == 0 })
		c.sent = append(c.sent, message{e, heard})
	}
}

// deliver makes a node receive a message, which stays for other nodes, or a repetition.
func (c *cluster) deliver(n *node, m message) {
	if _, why := n.Merge(c.clock(n), &m.entry); why != "" {
		c.t.Fatalf("a correct entry was ignored: %s", why)
	}
	n.hear(m.entry.Key, m.heard)
	c.check(n)
}

// pull brings a node up to date with another one.
func (c *cluster) pull(n, from *node) {
	for after := ""; ; {
		entries, next := from.Missing(n.Hashes(), after, 300)
		for i := range entries {
			c.deliver(n, message{entries[i], from.heard[entries[i].Key]})
		}
		if after = next; next == "" {
			break
		}
	}
	for key, heard := range from.heard { // the others were equal
		n.hear(key, heard)
	}
	c.check(n)
}

// sync makes all nodes equal, and ends all messages.
func (c *cluster) sync() {
	for range 2 {
		for i, n := range c.nodes {
			c.pull(n, c.nodes[(i+1)%len(c.nodes)])
		}
		for i, n := range slices.Backward(c.nodes) {
			c.pull(n, c.nodes[(i+1)%len(c.nodes)])
		}
	}
	c.sent, c.synced = nil, c.now
}

// wait lets time pass. Every write reaches all nodes within RememberFor.
func (c *cluster) wait(d time.Duration) {
	if c.now.Add(d).Sub(c.synced) > c.cfg.RememberFor {
		c.sync()
	}
	c.now = c.now.Add(d)
	for _, n := range c.nodes {
		n.Wake(c.clock(n))
		c.check(n)
	}
}

// ends returns when a write expires, or zero.
func (w *write) ends() time.Time {
	if w.Keep == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(w.stamp >> 16)).Add(w.Keep)
}

// isUnsure reports whether a write of an entry has expired for some clocks, and not for others.
func (c *cluster) isUnsure(key string) bool {
	return slices.ContainsFunc(c.writes, func(w write) bool {
		return w.Key == key && w.Keep > 0 && w.ends().Sub(c.now).Abs() <= c.cfg.skew()
	})
}

// hasEnded reports whether all additions that a node has heard of have expired. It compares whole stamps: of the
// additions within one millisecond, only the first has expired at the start of the millisecond in which they end.
func (c *cluster) hasEnded(n *node, key string) bool {
	adds := 0
	for i := range n.heard[key] {
		if w := &c.writes[i]; w.Op == protocol.SharedAdd {
			adds++
			if w.Keep == 0 || w.stamp > stampOf(c.clock(n).Add(-w.Keep)) {
				return false
			}
		}
	}
	return adds > 0
}

// live returns the values and deletions that a node has heard of, without those that one of these writes has replaced. A value that has
// expired is like a deletion.
func (c *cluster) live(heard set) (live []write) {
	for _, i := range slices.Sorted(maps.Keys(heard)) {
		w := c.writes[i]
		if w.Keep > 0 && w.ends().Before(c.now) {
			if w.Value = ""; w.Op == protocol.SharedMerge {
				continue
			}
		}
		if w.Op != protocol.SharedRemove && w.Op != protocol.SharedAdd && !slices.ContainsFunc(slices.Collect(maps.Keys(heard)), func(j int) bool { return c.writes[j].replaces[i] }) {
			live = append(live, w)
		}
	}
	slices.SortFunc(live, func(a, b write) int {
		return newestFirst(version{Writer: a.by, Stamp: a.stamp}, version{Writer: b.by, Stamp: b.stamp})
	})
	return live
}

// check compares a node with the history.
func (c *cluster) check(n *node) {
	c.t.Helper()
	promise := "R6"
	if slices.ContainsFunc(c.writes, func(w write) bool { return w.Keep > 0 && w.ends().Before(c.now) }) {
		promise = "R10"
	}
	if c.now.Sub(c.began) >= c.cfg.RememberFor {
		promise = "R7" // copies have forgotten something
	}
	if slices.ContainsFunc([]string{lww, siblings, counter}, c.isUnsure) {
		return
	}
	result := func(values []string) string { return append(values, "nothing")[0] }
	values := func(key string) (shown []string) {
		for _, v := range n.copyOf(key).Versions {
			shown = append(shown, v.Value)
		}
		return shown
	}
	var newest, all []string
	for _, w := range c.live(n.heard[lww]) {
		newest = append(newest, w.Value)
	}
	// A deletion has no value. The entry disappears when it is old.
	if got, want := result(values(lww)), result(newest); got != want && (got != "nothing" || want != "") {
		c.t.Fatalf("%s: node %s shows %q, but the newest write that it has heard of is %q", promise, n.self.Short(), got, want)
	}
	if got := values(lww); promise == "R6" && !slices.Equal(got, newest) { // values that have lost disappear later
		c.t.Fatalf("R6: node %s has the values %q, but the writes that it has heard of have left %q", n.self.Short(), got, newest)
	}
	for _, w := range c.live(n.heard[siblings]) {
		all = append(all, w.Value)
	}
	if got := values(siblings); !slices.Equal(got, all) {
		c.t.Fatalf("%s: node %s shows %q, but the writes that it has heard of have left %q", promise, n.self.Short(), got, all)
	}
	c.checkCounter(n)
	bytes, live, entries := 0, 0, 0
	for b := range n.buckets {
		for _, e := range n.buckets[b].entries {
			bytes, entries = bytes+e.Size(), entries+1
			if hasValue(e) || len(n.shown(e).Counts) > 0 {
				live += e.Size()
			}
		}
	}
	if bytes != n.Bytes() || entries != n.len || bytes > c.cfg.deletionBytes() {
		c.t.Fatalf("R9: node %s has %d entries with %d bytes, and counts %d with %d", n.self.Short(), entries, bytes, n.len, n.Bytes())
	}
	if live != n.memory.live {
		c.t.Fatalf("R9: node %s shows entries with %d bytes, and counts %d", n.self.Short(), live, n.memory.live)
	}
}

// checkCounter knows which additions are in the sum, because each one is another power of two.
func (c *cluster) checkCounter(n *node) {
	c.t.Helper()
	var sum, known int64
	e, heard := n.copyOf(counter), n.heard[counter]
	for _, count := range n.shown(&e).Counts {
		sum += count.Sum
	}
	if c.hasEnded(n, counter) {
		if sum != 0 {
			c.t.Fatalf("R10: node %s has the sum %b of a counter that has expired", n.self.Short(), sum)
		}
		return
	}
	for i := range heard {
		if c.writes[i].Op != protocol.SharedAdd {
			continue
		}
		bit := c.writes[i].Add
		known |= bit
		// An addition counts, unless it was deleted, or its writer had not heard of a deletion. A node that has never heard of an expired counter can
		// continue it, as long as others remember the old additions.
		// Once its own keep has passed, every copy may have dropped it.
		deleted, unsure := false, c.writes[i].Keep > 0 && c.now.After(c.writes[i].ends())
		for j := range heard {
			if c.writes[j].Op == protocol.SharedRemove {
				deleted = deleted || c.writes[j].heard[i]
				unsure = unsure || !c.writes[i].heard[j]
			}
		}
		if has := sum&bit != 0; has && deleted || !has && !unsure {
			c.t.Fatalf("R8: node %s has the sum %b. Addition %b is in it: %v, and was deleted: %v", n.self.Short(), sum, bit, has, deleted)
		}
	}
	if sum&^known != 0 {
		c.t.Fatalf("R8: node %s has the sum %b, but the additions %b", n.self.Short(), sum, known)
	}
}

func (c *cluster) checkEqual() {
	c.t.Helper()
	c.sync()
	for _, n := range c.nodes {
		n.Wake(c.now.Add(c.cfg.skew())) // all clocks at one time
	}
	c.sync()
	for _, n := range c.nodes {
		if first := c.nodes[0]; n.Digest() != first.Digest() {
			c.t.Fatalf("R6: the copies differ:\n%s has %v\n%s has %v", first.self.Short(), first, n.self.Short(), n)
		}
	}
}

// String returns the entries of a node.
func (n *node) String() string {
	return fmt.Sprintf("%+v\n%+v\n%+v", n.copyOf(lww), n.copyOf(siblings), n.copyOf(counter))
}
