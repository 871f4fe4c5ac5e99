package plugin

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"
)

// servePortForward connects each data stream with the requested port of this machine, which stands for the pod.
func servePortForward(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		http.Error(w, "no WebSockets", http.StatusForbidden)
		return
	}
	w.Header().Set(httpstream.HeaderProtocolVersion, "portforward.k8s.io")
	conn := spdy.NewResponseUpgrader().UpgradeResponse(w, r, func(s httpstream.Stream, replied <-chan struct{}) error {
		go func() {
			<-replied
			defer s.Close()
			if s.Headers().Get(corev1.StreamType) != corev1.StreamTypeData {
				return
			}
			pod, err := net.Dial("tcp", net.JoinHostPort(loopback, s.Headers().Get(corev1.PortHeader)))
			if err != nil {
				return
			}
			defer pod.Close()
			go func() { _, _ = io.Copy(pod, s) }()
			_, _ = io.Copy(s, pod)
		}()
		return nil
	})
	defer conn.Close()
	<-conn.CloseChan()
}

func TestPageForwardsALocalPortUntilItIsInterrupted(t *testing.T) {
	webUI := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "the page at "+r.URL.Path)
	}))
	defer webUI.Close()
	stdout, printed := io.Pipe()
	ctx, interrupt := context.WithCancel(t.Context())
	c := &cluster{t: t, out: printed, interrupt: ctx, outputs: map[string]string{"page": webUI.URL + "/secret/\n"}}
	var address, body string
	go func() {
		defer interrupt()
		address, _ = bufio.NewReader(stdout).ReadString('\n')
		if response, err := http.Get(strings.TrimSpace(address)); err == nil {
			defer response.Body.Close()
			text, _ := io.ReadAll(response.Body)
			body = string(text)
		}
	}()

	said := c.wantOutput("page --pod cart-0", "the pod cart-0 until you press Ctrl-C")
	_ = printed.Close()
	<-ctx.Done()

	if !strings.HasPrefix(address, "http://127.0.0.1:") || strings.HasPrefix(address, webUI.URL+"/") {
		t.Errorf("the address is %q, want another port of this machine", address)
	}
	if body != "the page at /secret/" || strings.Contains(said, "Error") {
		t.Errorf("the browser got %q, and the command said: %s", body, said)
	}
}
