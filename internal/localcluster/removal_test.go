package localcluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/rpc/client"
)

// callAll calls some members again and again until the returned function is called, and reports every result that is not a reply.
func callAll(t *testing.T, w *clustertest.Cluster, members ...*localcluster.Node) (stop func() int64) {
	t.Helper()
	names := make([]string, 0, len(members))
	for _, b := range members {
		names = append(names, b.Name)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var calls atomic.Int64
	var wg sync.WaitGroup
	for _, b := range members {
		wg.Go(func() {
			for ctx.Err() == nil {
				a, err := b.Client().Multicall(t.Context(), localcluster.EchoMethod, client.Text("hi"), client.To(names...), client.Timeout(clustertest.HangTimeout))
				if err != nil || a.Summary.Replied != len(names) {
					t.Errorf("a call of %s: %v, %+v", b.Name, err, a)
					return
				}
				calls.Add(1)
			}
		})
	}
	stopped := sync.OnceValue(func() int64 { cancel(); wg.Wait(); return calls.Load() })
	t.Cleanup(func() { stopped() })
	return stopped
}

// TestTheKeyIsChangedWithoutARestartOrALostCall changes the key of all nodes except the last one, which does not get the new key.
func TestTheKeyIsChangedWithoutARestartOrALostCall(t *testing.T) {
	dir, older, newer := t.TempDir(), keys.New().Reveal(), keys.New().Reveal()
	set := func(name, key, accept string) {
		t.Helper()
		err := os.RemoveAll(filepath.Join(dir, name+".accept"))
		if err == nil && accept != "" {
			err = os.WriteFile(filepath.Join(dir, name+".accept"), []byte(accept), 0o600)
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name+".key"), []byte(key), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	w := clustertest.Start(t, localcluster.Options{Nodes: 5, Change: func(name string, s *localcluster.Settings) {
		if _, err := os.Stat(filepath.Join(dir, name+".key")); err != nil {
			set(name, older, "")
		}
		s.Security = fmt.Sprintf("{key: 'file:%s/%s.key', accept_key: 'file:%[1]s/%[2]s.accept'}", dir, name)
	}})
	removed, members := w.Node(5), w.Nodes()[:4]
	events := w.WatchMembers(members...)
	stop := callAll(t, w, members...)
	check := func() string { said, _ := w.Run("check", "--socket", w.Node(1).Socket()); return said }
	_, saw, _ := strings.Cut(check(), "all members accept each other's key")
	fingerprint, _, _ := strings.Cut(strings.TrimSpace(saw), ":")
	t.Logf("the old key is %s", fingerprint)
	for i, round := range []struct{ key, accept, want string }{
		{older, newer, "0 use it, 4 accept it"},
		{newer, older, "4 use it, 4 accept it"},
		{newer, "", "4 use it, 4 accept it"},
	} {
		for _, b := range members {
			set(b.Name, round.key, round.accept)
		}
		w.Await(fmt.Sprintf("all members have finished round %d", i+1), 5*time.Second, func() error {
			if said := check(); !strings.Contains(said, round.want) || i == 2 && strings.Contains(said, fingerprint) {
				return errors.New(said)
			}
			return nil
		})
	}
	w.AwaitEvent(events, "down", removed.Name, 10*time.Second)
	t.Logf("%d calls", stop())
	for _, b := range members {
		w.WantEvents(events, "down", b.Name, 0)
	}

	set(removed.Name, newer, "")
	w.Await("the last node returns with the new key", 10*time.Second, func() error { return w.Serving(5) })
}

func TestADeniedMemberIsRemovedUntilTheListChanges(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 4, Change: func(_ string, s *localcluster.Settings) {
		s.Security = strings.TrimSuffix(s.Security, "}") + ", deny: []}"
	}})
	removed, members := w.Node(4), w.Nodes()[:3]
	change := func(from, to string) {
		t.Helper()
		for _, b := range members {
			text, err := os.ReadFile(b.ConfigFile())
			if err == nil {
				err = os.WriteFile(b.ConfigFile(), []byte(strings.Replace(string(text), from, to, 1)), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	events := w.WatchMembers(members...)
	change("deny: []", "deny: [node-4]")
	w.AwaitEvent(events, "down", removed.Name, 10*time.Second)
	for _, b := range members {
		w.WantVerdicts(w.Multicall(b), []*localcluster.Node{removed}, client.Down)
	}
	if said, _ := w.Run("check", "--socket", removed.Socket()); !strings.Contains(said, "it lists this node in security.deny") {
		t.Errorf("the removed node does not know the reason:\n%s", said)
	}
	change("deny: [node-4]", "deny: []")
	w.Await("the member has returned", 10*time.Second, func() error { return w.Serving(4) })
}

// TestAMemberOfTheOldAuthorityIsRemoved replaces the authority and the certificates of all nodes except the last one at once.
func TestAMemberOfTheOldAuthorityIsRemoved(t *testing.T) {
	dir, older, newer := tempDir(t), newAuthority(t), newAuthority(t)
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, Change: func(name string, s *localcluster.Settings) {
		s.Security = older.issue(t, dir, name).settings()
	}})
	removed, members := w.Node(3), w.Nodes()[:2]
	events := w.WatchMembers(members...)
	for _, b := range members {
		newer.issue(t, dir, b.Name)
	}
	w.AwaitEvent(events, "down", removed.Name, 10*time.Second)
	w.Await("the others are connected with their new certificates", 10*time.Second, func() error { return w.OneComponent(1, removed) })
	for _, b := range members {
		w.WantVerdicts(w.Multicall(b), []*localcluster.Node{removed}, client.Down)
	}
	newer.issue(t, dir, removed.Name)
	w.Await("the last node returns with a new certificate", 10*time.Second, func() error { return w.Serving(3) })
}
