package node

import (
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/overlay/keys"
)

func fingerprintsWith(t *testing.T, security string) []string {
	t.Helper()
	cfg, err := config.Parse("f", []byte("cluster: c\nname: n\nlisten: 127.0.0.1:0\nsecurity: {"+security+"}"))
	if err != nil {
		t.Fatal(err)
	}
	cfg.API.Socket = ""
	n, err := New(t.Context(), Options{Config: cfg, Log: NewLogger(io.Discard, cfg.Log)})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	return n.fingerprints()
}

func TestTheFingerprintOfThePresentKeyIsFirst(t *testing.T) {
	present, other := keys.New().Reveal(), keys.New().Reveal()
	want := slices.Concat(fingerprintsWith(t, "key: "+present), fingerprintsWith(t, "key: "+other))
	got := fingerprintsWith(t, fmt.Sprintf("key: %s, accept_key: %s", present, other))
	if len(got) != 2 || got[0] == got[1] || !slices.Equal(got, want) {
		t.Errorf("got %v, want %v, which are two different ones", got, want)
	}
	if got := fingerprintsWith(t, "insecure: true"); len(got) > 0 {
		t.Errorf("got %v without a key, want none", got)
	}
}
