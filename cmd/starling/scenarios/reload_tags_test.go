package scenarios

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/client"
)

// manyTags returns tags whose keys begin with a prefix.
func manyTags(prefix string, n int) map[string]string {
	tags := map[string]string{}
	for i := range n {
		tags[fmt.Sprint(prefix, i)] = "x"
	}
	return tags
}

func TestAReloadAppliesTagsIfTheyFit(t *testing.T) {
	config := "tags: {role: old}\nstate: {groups: [a]}"
	o := nodetest.Options{Nodes: 2, ConfigOf: func(*nodetest.Node) string { return config }}
	inCluster(t, o, func(t *testing.T, w world) {
		n := w.Node(2)
		reload := func(text string) {
			config = text
			n.Reconfigure()
			w.Sleep(4 * spread)
		}
		wantSelected := func(tag string) {
			t.Helper()
			said := w.must(w.Node(1), "multicall demo.echo --except-self --applications one --tag "+tag)
			wantWords(t, tag, said, "1 of 1 replied")
		}

		reload("tags: {role: new}\nstate: {groups: [a]}")
		wantSelected("role=new")
		if strings.Contains(n.Log(), "need a restart") {
			t.Error("the node asks for a restart")
		}

		// A state group is published as a tag too, but changes only with a restart.
		reload("tags: {role: newer}\nstate: {groups: [b]}")
		wantSelected("role=newer")
		group := protocol.StateGroupTag("a")
		wantSelected(group.Key + "=" + group.Value)

		// The tags of an application leave no room for forty more, but the rest of the file applies.
		n.Connect(client.Options{Tags: manyTags("app", 40)}).ServeDefaults()
		flow := strings.NewReplacer("map[", "{", "]", "}", ":", ": ", " ", ", ").Replace(fmt.Sprint(manyTags("own", 40)))
		reload("tags: " + flow + "\nstate: {groups: [a]}\nlog: {level: debug}")
		wantSelected("role=newer")
		w.awaitFinding(n, spread, "the new tags are not in use")
		wantWords(t, "the log", n.Log(), "log_level=debug")
	})
}

func TestAReloadGivesAContactWithoutAPortTheDefault(t *testing.T) {
	list := `discovery: {sources: [{kind: static, complete: true, contacts: [10.0.0.1, 10.0.0.2]}]}`
	o := nodetest.Options{Nodes: 2, ConfigOf: func(*nodetest.Node) string { return list }}
	inCluster(t, o, func(t *testing.T, w world) {
		list = strings.Replace(list, "10.0.0.2", "10.0.0.2, 10.0.0.3", 1)
		w.Node(1).Reconfigure()
		w.Sleep(4 * spread)

		said, _ := w.run(w.Node(1), "multicall demo.echo --timeout 1s")
		wantWords(t, "the results", said, "2 of 3", "10.0.0.3:7827")
	})
}
