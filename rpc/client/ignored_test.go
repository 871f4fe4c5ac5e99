package client

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
)

func TestAnIgnoredOptionCausesOneWarning(t *testing.T) {
	var log strings.Builder
	absent := func(context.Context) (net.Conn, error) { return nil, errors.New("no sidecar") }
	c, err := Dial(t.Context(), Options{Optional: true, Dial: absent, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	_ = c.Close() // requests then fail at once, after their options were checked
	c.opts.Log = slog.New(slog.NewTextHandler(&log, nil))
	ctx := t.Context()
	all := []CallOption{Expect(2), RetryIfNotExecuted(), OwnerOf("k"), Batch(1)}
	for ignored, request := range map[string]func(){
		"OwnerOf":                         func() { _, _ = c.Multicall(ctx, "m", Payload{}, all[:3]...) },
		"RetryIfNotExecuted OwnerOf":      func() { _, _ = c.Multicall(ctx, "m", Payload{}, all...) },
		"Expect Batch":                    func() { _, _ = c.Call(ctx, "", "m", Payload{}, all...) },
		"Expect RetryIfNotExecuted Batch": func() { _ = c.Cast(ctx, "", "m", Payload{}, all...) },
		"Expect":                          func() { _, _ = c.Abcast(ctx, "m", Payload{}, Expect(2)) },
		"":                                func() { _, _ = c.Abcast(ctx, "m", Payload{}, Expect(2), ConfirmNode()) },
		"Expect RetryIfNotExecuted OwnerOf": func() {
			c.MulticallStream(ctx, "m", Payload{}, all...)(func(NodeVerdict, error) bool { return false })
		},
	} {
		warnedOptions.Store(0)
		log.Reset()
		request()
		request()
		for _, option := range optionUses {
			if strings.Count(log.String(), "client."+option.name) != strings.Count(ignored, option.name) {
				t.Errorf("want one warning for each of %q, got:\n%s", ignored, &log)
			}
		}
	}
}
