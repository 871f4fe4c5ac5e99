package client_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestAJSONHandlerDecodesItsRequest(t *testing.T) {
	h := client.JSONHandler(func(_ context.Context, name string) (int, error) { return len(name), nil })
	for want, request := range map[string]client.Payload{
		"0":           {ContentType: "application/json"},
		"3":           client.Text("Ada"),
		"2":           client.Bytes([]byte(`"Al"`)),
		"bad_request": client.Bytes([]byte(`{}`)),
	} {
		reply, err := h(t.Context(), &client.Request{Payload: request})

		got := reply.String()
		if err != nil {
			got, _, _ = strings.Cut(err.Error(), ":")
		}
		if got != want {
			t.Errorf("%q: got %s, want %s", request, got, want)
		}
	}
}

func TestAReplyThatCannotBeDecodedNamesItsNodeAndFailsTheCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 2})
		app := c.Node(1).Connect(client.Options{})
		app.Serve("m", echo)
		c.Node(2).Connect(client.Options{}).Serve("m",
			client.JSONHandler(func(context.Context, int) (string, error) { return "seven", nil }))

		replies, results, err := client.MulticallJSON[int](t.Context(), app.Client, "m", 7)

		if want := []client.Reply[int]{{Node: "node-1", Value: 7}}; !slices.Equal(replies, want) {
			t.Errorf("got %v, want %v", replies, want)
		}
		const want = "1 of 2 replied; node-2: result_lost (cannot decode"
		if err == nil || !strings.HasPrefix(err.Error(), want) || len(results.Failed()) != 1 {
			t.Errorf("got %v and %v, want one failed result and the error %s", results, err, want)
		}
	})
}
