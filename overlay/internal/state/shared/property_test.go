package shared

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Nodes write, messages get lost, arrive twice or late, nodes are replaced, and days pass. After each step every copy agrees with the history
// of all writes. In the end all copies are equal.
func TestCopiesAreWhatTheHistorySays(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCluster(t, rapid.Uint64().Draw(t, "seed"), rapid.IntRange(2, 4).Draw(t, "nodes"), Default())
		key := rapid.SampledFrom([]string{lww, siblings, counter}).Draw(t, "key")
		pick := func(what string) *node { return c.nodes[rapid.IntRange(0, len(c.nodes)-1).Draw(t, what)] }
		adds, keep := 0, time.Duration(rapid.SampledFrom([]float64{0, 0.1, 0.5, 2}).Draw(t, "keep")*float64(Default().RememberFor))
		keepSome := func() time.Duration { return keep * time.Duration(rapid.IntRange(0, 1).Draw(t, "expires")) }
		for i := range rapid.IntRange(1, 50).Draw(t, "steps") {
			n, o := pick("node"), pick("other node")
			what := rapid.IntRange(0, 20).Draw(t, "what") / 2
			switch {
			case what < 3 && key == lww:
				c.write(n, n, protocol.WriteShared{Key: key, Value: fmt.Sprint("value", i), Keep: keepSome()})
			case what < 3 && key == siblings:
				c.write(n, o, protocol.WriteShared{Key: key, Op: protocol.SharedMerge, Value: fmt.Sprint("value", i), Keep: keepSome()})
			case what < 3:
				c.write(n, n, protocol.WriteShared{Key: key, Op: protocol.SharedAdd, Add: 1 << adds, Keep: keep})
				adds++
			case what == 3 && key == lww:
				c.write(n, n, protocol.WriteShared{Key: key, Op: protocol.SharedDelete})
			case what == 3 && key == siblings:
				c.write(n, o, protocol.WriteShared{Key: key, Op: protocol.SharedRemove})
			case what == 3:
				c.write(n, n, protocol.WriteShared{Key: key, Op: protocol.SharedRemove})
			case what < 6:
				if len(c.sent) > 0 {
					c.deliver(n, c.sent[rapid.IntRange(0, len(c.sent)-1).Draw(t, "message")])
				}
			case what == 6:
				checkLaws(t, c, key, pick)
				c.pull(n, o)
			case what < 9:
				c.wait(time.Duration(rapid.Float64Range(0, 0.9).Draw(t, "wait") * float64(c.cfg.RememberFor)))
			default:
				c.replace(o, rapid.Bool().Draw(t, "leaves"))
			}
		}
		c.checkEqual()
	})
}

// checkLaws checks that the order in which copies are joined does not matter.
func checkLaws(t *rapid.T, c *cluster, key string, pick func(string) *node) {
	x, y, z := pick("first copy"), pick("second copy"), pick("third copy")
	a, b, d := x.copyOf(key), y.copyOf(key), z.copyOf(key)
	if c.isUnsure(key) {
		return
	}
	same := func(law string, p, q entry) {
		if p, q = tidy(p, x.horizon), tidy(q, x.horizon); hashOf(&p) != hashOf(&q) {
			t.Fatalf("R6: join is not %s:\n%+v\n%+v", law, p, q)
		}
	}
	ab, ba, bd := join(&a, &b), join(&b, &a), join(&b, &d)
	same("commutative", ab, ba)
	same("idempotent", join(&a, &a), a)
	same("associative", join(&ab, &d), join(&a, &bd))
}
