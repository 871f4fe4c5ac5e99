package page

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// fakeNode has two members. The second one goes down when down is set.
type fakeNode struct {
	mu   sync.Mutex // guards the rest
	down bool
}

func (n *fakeNode) Ask(context.Context) (*starlingv1.MulticallResponse, error) {
	return nil, errors.New("the members do not matter")
}

func (n *fakeNode) List(context.Context) *Lists { return &Lists{} }

func (n *fakeNode) Look(context.Context, Poll) (*View, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	v := &View{Cluster: "shop", Status: &starlingv1.GetStatusResponse{Alive: 2}}
	for _, name := range []string{"cart-1", "cart-2"} {
		v.Members = append(v.Members, &starlingv1.MemberEvidence{
			Member: &starlingv1.Member{Name: name, NodeId: name, Status: "alive"}, Since: timestamppb.New(time.Unix(1e9, 0)),
		})
	}
	if n.down {
		v.Members[1].Member.Status, v.Members[1].Since = "down", timestamppb.Now()
	}
	return v, nil
}

func open(t *testing.T, n *fakeNode) string {
	t.Helper()
	p := New(n, slog.New(slog.DiscardHandler))
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { _ = p.Run(t.Context()) })
	url, err := p.Open(t.Context(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return url
}

func get(t *testing.T, url string) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	return response
}

func TestThePageNeedsItsSecretAddress(t *testing.T) {
	url := open(t, &fakeNode{})
	port := url[:strings.LastIndex(strings.TrimSuffix(url, "/"), "/")+1]
	for path, want := range map[string]int{
		url: http.StatusOK, url + "page.js": http.StatusOK, url + "../events": http.StatusNotFound,
		port: http.StatusNotFound, port + "events": http.StatusNotFound, port + "wrong/events": http.StatusNotFound,
		port + "wrong": http.StatusNotFound,
	} {
		r := get(t, path)
		_ = r.Body.Close() // the headers matter
		if r.StatusCode != want {
			t.Errorf("%s: status %d, want %d", path, r.StatusCode, want)
		}
		if !strings.Contains(r.Header.Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("%s has no strict Content-Security-Policy", path)
		}
	}
}

func TestTheAddressWorksWithoutItsLastSlash(t *testing.T) {
	url := open(t, &fakeNode{})
	r := get(t, strings.TrimSuffix(url, "/"))
	_ = r.Body.Close() // the headers matter
	if r.StatusCode != http.StatusOK || r.Request.URL.String() != url {
		t.Errorf("status %d at %s, want the page at %s", r.StatusCode, r.Request.URL, url)
	}
}

func TestABrowserGetsOnlyWhatHasChanged(t *testing.T) {
	n := &fakeNode{}
	response := get(t, open(t, n)+"events")
	defer func() { _ = response.Body.Close() }()
	lines := bufio.NewReader(response.Body)
	next := func() (e event) {
		for {
			line, err := lines.ReadString('\n')
			if err != nil {
				t.Fatal(err)
			}
			if data, ok := strings.CutPrefix(line, "data: "); ok {
				if err := json.Unmarshal([]byte(data), &e); err != nil {
					t.Fatal(err)
				}
				return e
			}
		}
	}
	first := next()
	if !first.All || first.Set["member/cart-1"] == nil || first.Set["member/cart-2"] == nil {
		t.Errorf("the first event lacks a member: %v", first)
	}
	for first.Set["buckets"] == nil { // the lists are collected in the background
		first = next()
	}
	if second := next(); second.All || len(second.Set) > 0 {
		t.Errorf("without a change, an event has %s", second.Set)
	}
	n.mu.Lock()
	n.down = true
	n.mu.Unlock()
	for {
		e := next()
		if len(e.Set) == 0 {
			continue // the node was asked before the change
		}
		if e.Set["member/cart-2"] == nil || e.Set["member/cart-1"] != nil || !strings.Contains(string(e.Set["findings"]), "cart-2 is down") {
			t.Errorf("when cart-2 goes down, the event has %s", e.Set)
		}
		return
	}
}

// silentListener accepts no connection.
type silentListener struct {
	net.Listener
	closed chan struct{}
	once   sync.Once
}

func (l *silentListener) Accept() (net.Conn, error) { <-l.closed; return nil, io.EOF }
func (l *silentListener) Addr() net.Addr            { return &net.TCPAddr{} }
func (l *silentListener) Close() error              { l.once.Do(func() { close(l.closed) }); return nil }

func TestAnUnusedPageCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l *silentListener
		p := New(&fakeNode{}, slog.New(slog.DiscardHandler))
		p.listen = func(context.Context) (net.Listener, error) {
			l = &silentListener{closed: make(chan struct{})}
			return l, nil
		}
		ctx, cancel := context.WithCancel(t.Context())
		go func() { _ = p.Run(ctx) }()
		for range 2 { // it can be opened again
			first, err := p.Open(ctx, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(59 * time.Minute)
			if again, err := p.Open(ctx, time.Minute); again != first || err != nil {
				t.Errorf("the open page has the address %s, and then %s (%v)", first, again, err)
			}
			began := time.Now()
			<-l.closed
			if after := time.Since(began); after < time.Hour || after > time.Hour+time.Minute {
				t.Errorf("it closed %v after its last use, want one hour", after)
			}
			synctest.Wait()
		}
		cancel()
		synctest.Wait()
		if _, err := p.Open(t.Context(), time.Hour); err == nil {
			t.Error("it opened after the end of the sidecar")
		}
	})
}

func TestMembersThatWentDownAreOneProblem(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		down int
		ago  time.Duration
		want string // empty: no problem
	}{
		{0, 0, ""},
		{1, time.Minute, "cart-0 is down: no reply"},
		{2, time.Minute, "2 members are down: cart-0, cart-1"},
		{8, time.Minute, "8 members are down: cart-0, cart-1, cart-2, cart-3, cart-4 and 3 more"},
		{1, 2 * time.Hour, ""}, // it was replaced
	} {
		var members []*starlingv1.MemberEvidence
		for i := range c.down {
			members = append(members, &starlingv1.MemberEvidence{
				Member: &starlingv1.Member{Name: fmt.Sprintf("cart-%d", i), Status: "down"}, Since: timestamppb.New(now.Add(-c.ago)), Reason: "no reply",
			})
		}
		got := ""
		if f := downFinding(members, now, true); !f.OK {
			got = f.Saw
		}
		if got != c.want {
			t.Errorf("%d down for %v: %q, want %q", c.down, c.ago, got, c.want)
		}
	}
}
