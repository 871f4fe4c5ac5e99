package browser

import (
	"io"
	"net"
	"net/url"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// A browser opens at most six connections to one address.
func TestManyTabsLoadAndStayCurrent(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 2})
	address := b.eval("location")

	for range 7 {
		b.newTab()
		b.navigate(address)
		b.shows("#members-count", "2 alive")
	}

	b.eval(`new MutationObserver(() => { window.wasLost ||= document.body.classList.contains('lost'); })
		.observe(document.body, { attributes: true })`)
	mustRun(t, w, w.Node(2), "drain")
	b.shows("#members-count", "1 draining")
	if b.eval("window.wasLost") == "true" {
		t.Error("the last tab has reported a lost connection")
	}
}

// As with `ssh -L`, the browser uses another port than the sidecar.
func TestThePageWorksThroughAForwardedPort(t *testing.T) {
	if testing.Short() {
		t.Skip("with -short, no browser is started")
	}
	w := clustertest.Start(t, localcluster.Options{Nodes: 2})
	address, err := url.Parse(mustRun(t, w, w.Node(1), "page"))
	if err != nil {
		t.Fatal(err)
	}

	b := visit(t, "http://"+forward(t, address.Host)+address.Path[:len(address.Path)-1]) // even without the last slash

	b.shows("#headline", "The cluster is healthy: 2 members")
	multicall(t, w, localcluster.EchoMethod)
	b.shows("#call-list", "2 replied")
	if b.eval("location.host") == address.Host {
		t.Error("the browser was redirected to the sidecar's own port")
	}
}

// forward returns a new address whose connections lead to another one.
func forward(t *testing.T, to string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	pipe := func(dst, src net.Conn) {
		_, _ = io.Copy(dst, src)
		_ = dst.Close()
	}
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			far, err := net.Dial("tcp", to)
			if err != nil {
				_ = near.Close()
				continue
			}
			go pipe(near, far)
			go pipe(far, near)
		}
	}()
	return listener.Addr().String()
}
