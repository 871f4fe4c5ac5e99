package scenarios

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/rpc/client"
)

// callAll calls some members again and again until the returned function is called, and reports every result that is not a reply.
func callAll(t *testing.T, members ...*nodetest.Node) (stop func() int64) {
	names := make([]string, 0, len(members))
	for _, n := range members {
		names = append(names, n.Name)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var calls atomic.Int64
	var wg sync.WaitGroup
	for _, n := range members {
		wg.Go(func() {
			for ctx.Err() == nil {
				r, err := n.Client().Multicall(context.WithoutCancel(ctx), nodetest.EchoMethod, client.Text("hi"), client.To(names...))
				if err != nil || r.Summary.Replied != len(names) {
					t.Errorf("a call of %s: %v, %+v", n.Name, err, r)
					return
				}
				calls.Add(1)
			}
		})
	}
	stop = sync.OnceValue(func() int64 { cancel(); wg.Wait(); return calls.Load() })
	t.Cleanup(func() { stop() })
	return stop
}

// The keys of all nodes change, except those of the last one.
func TestTheKeyIsChangedWithoutARestartOrALostCall(t *testing.T) {
	quick.SkipHeavy(t)
	older, newer := keys.New().Reveal(), keys.New().Reveal()
	set := func(t *testing.T, n *nodetest.Node, key, accept string) {
		t.Helper()
		check(t, os.RemoveAll(filepath.Join(n.Dir(), "accept")))
		if accept != "" {
			n.WriteFile("accept", accept)
		}
		n.WriteFile("key", key)
	}
	inCluster(t, nodetest.Options{Nodes: 5, ConfigOf: func(n *nodetest.Node) string {
		n.WriteFile("key", older)
		return fmt.Sprintf("security: {key: 'file:%s/key', accept_key: 'file:%[1]s/accept'}", n.Dir())
	}}, func(t *testing.T, w world) {
		removed, members := w.Node(5), w.Nodes()[:4]
		for _, a := range members { // with this delay, calls are always under way, and few are needed
			for _, b := range members {
				w.Delay(a, b, 10*time.Millisecond)
			}
		}
		events := w.Watch(members...)
		stop := callAll(t, members...)
		findings := func() string { said, _ := w.run(w.Node(1), "check"); return said }
		_, saw, _ := strings.Cut(findings(), "all members accept each other's key")
		fingerprint, _, _ := strings.Cut(strings.TrimSpace(saw), ":")
		for i, round := range []struct{ key, accept, want string }{
			{older, newer, "0 use it, 4 accept it"},
			{newer, older, "4 use it, 4 accept it"},
			{newer, "", "4 use it, 4 accept it"},
		} {
			for _, n := range members {
				set(t, n, round.key, round.accept)
			}
			w.Await(fmt.Sprintf("all members have finished round %d", i+1), 30*time.Second, func() error {
				if said := findings(); !strings.Contains(said, round.want) || i == 2 && strings.Contains(said, fingerprint) {
					return errors.New(said)
				}
				return nil
			})
		}
		events.Await("down", removed.Name, 10*time.Second)
		t.Logf("%d calls", stop())
		for _, n := range members {
			events.Want("down", n.Name, 0)
		}

		set(t, removed, newer, "")
		w.awaitComplete(10 * time.Second)
	})
}

func TestADeniedMemberIsRemovedUntilTheListChanges(t *testing.T) {
	quick.SkipHeavy(t)
	key, deny := keys.New().Reveal(), ""
	inCluster(t, nodetest.Options{Nodes: 4, ConfigOf: func(*nodetest.Node) string {
		return fmt.Sprintf("security: {key: %s, deny: [%s]}", key, deny)
	}}, func(_ *testing.T, w world) {
		removed, members := w.Node(4), w.Nodes()[:3]
		change := func(list string) {
			deny = list
			for _, n := range members {
				n.Reconfigure()
			}
		}
		change(removed.Name)
		// Each node reads its file within two seconds, and checks its links within another one. Until the last has,
		// the member can return through it.
		w.Sleep(3 * time.Second)
		w.Await("the member is down and has no links", 10*time.Second, func() error {
			for _, n := range members {
				for _, m := range n.Members() {
					if m.Name == removed.Name && (m.Linked || m.Status != "down") {
						return fmt.Errorf("%s lists %+v", n.Name, m)
					}
				}
			}
			return nil
		})
		for _, n := range members {
			w.WantVerdicts(n.Multicall(), []*nodetest.Node{removed}, client.Down)
		}
		w.awaitFinding(removed, 30*time.Second, "it lists this node in security.deny")
		change("")
		w.awaitComplete(10 * time.Second)
	})
}

// The authority and the certificates of all nodes except the last one are replaced at once.
func TestAMemberOfTheOldAuthorityIsRemoved(t *testing.T) {
	quick.SkipHeavy(t)
	older, newer := newAuthority(t), newAuthority(t)
	inCluster(t, nodetest.Options{Nodes: 3, ConfigOf: older.configOf}, func(_ *testing.T, w world) {
		removed, members := w.Node(3), w.Nodes()[:2]
		events := w.Watch(members...)
		for _, n := range members {
			newer.issue(n.Dir(), n.Name)
		}
		events.Await("down", removed.Name, 10*time.Second)
		w.Await("the others are connected with their new certificates", 10*time.Second, func() error {
			for _, n := range members {
				linked := slices.DeleteFunc(n.Members(), func(m client.Member) bool { return !m.Linked })
				if len(linked) != 1 || linked[0].Name == removed.Name {
					return fmt.Errorf("%s has links with %+v", n.Name, linked)
				}
			}
			return nil
		})
		for _, n := range members {
			w.WantVerdicts(n.Multicall(), []*nodetest.Node{removed}, client.Down)
		}
		newer.issue(removed.Dir(), removed.Name)
		w.awaitComplete(10 * time.Second)
	})
}
