package sock

import (
	"net"
	"strings"
	"testing"
)

func TestAPortInUseHasARemedy(t *testing.T) {
	var config net.ListenConfig
	l, err := config.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for addr, want := range map[string]bool{l.Addr().String(): true, "127.0.0.1:70000": false} {
		_, err := config.Listen(t.Context(), "tcp", addr)
		if text := ExplainListen(err, "http.listen").Error(); strings.Contains(text, "`http.listen`") != want {
			t.Errorf("%s: %s", addr, text)
		}
	}
}
