package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/creack/pty"
	"github.com/spf13/cobra"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/rpc/local"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newSidecar runs the API server of node "a" in a cluster of three simulated nodes, and returns the path of its socket.
func newSidecar(t *testing.T) string {
	t.Helper()
	return newSidecarOf(t, "a", "b", "c")
}

func newSidecarOf(t *testing.T, nodes ...string) string {
	t.Helper()
	socket, log := filepath.Join(socketdir.New(t), "api.sock"), slog.New(slog.DiscardHandler)
	mesh := overlaytest.NewMesh(overlaytest.Echo, nodes...)
	svc := rpc.New(mesh, rpc.Defaults())
	srv, err := local.Listen(t.Context(), local.Socket{Path: socket}, svc, log)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	var wg sync.WaitGroup
	wg.Go(func() { mesh.Run(ctx, svc) })
	wg.Go(func() {
		if err := srv.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { svc.Close(); cancel(); wg.Wait() })
	return socket
}

// run runs a command line and returns its standard output.
func run(ctx context.Context, args ...string) (string, error) {
	root := newRoot(args)
	var out bytes.Buffer
	root.SetOut(&out)
	err := root.ExecuteContext(ctx)
	return out.String(), err
}

func newRoot(args []string) *cobra.Command {
	root := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(Members(), Status(), Events(), Call(), Multicall(), Cast(), Abcast(), Ping(), Await(), Top())
	root.SetArgs(args)
	return root
}

// post sends a request with JSON to the API.
func post(t *testing.T, socket, method, body string) any {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, client.URL+"/starling.v1."+method, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := client.HTTPClient(socket).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s, %v: %s", method, resp.Status, err, text)
	}
	return decode(t, string(text))
}

// decode returns the value of a JSON text without its durations and counters, which differ from one request to the next.
func decode(t *testing.T, text string) any {
	t.Helper()
	var value any
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	var clean func(any)
	clean = func(v any) {
		switch v := v.(type) {
		case []any:
			for _, e := range v {
				clean(e)
			}
		case map[string]any:
			for key, e := range v {
				if strings.HasSuffix(key, "_seconds") || key == "counters" {
					v[key] = "varies"
				}
				clean(e)
			}
		}
	}
	clean(value)
	return value
}

func TestTheJSONOfACommandIsTheResponseOfTheAPI(t *testing.T) {
	socket := newSidecar(t)
	post(t, socket, "RpcService/Abcast", `{"method": "m"}`) // the first one to a method changes the revision of the members
	for _, c := range []struct{ command, method, request, kind string }{
		{"members --node a,b", "MembershipService/ListMembers", `{"select": {"nodes": ["a", "b"]}}`, "ListMembersResponse"},
		{"status", "MembershipService/GetStatus", `{}`, "GetStatusResponse"},
		{`multicall starling.ping {"n":1e3}`, "RpcService/Multicall", `{"method": "starling.ping", "payload": {"json": {"n": 1e3}}}`, "MulticallResponse"},
		{"multicall starling.ping text --min-replies 3", "RpcService/Multicall", `{"method": "starling.ping", "payload": {"text": "text"}}`, "MulticallResponse"},
		{"call b starling.ping", "RpcService/Call", `{"node": "b", "method": "starling.ping"}`, "CallResponse"},
		{"abcast m", "RpcService/Abcast", `{"method": "m"}`, "AbcastResponse"},
	} {
		text, err := run(t.Context(), append(strings.Fields(c.command), "-o", "json", "--socket", socket)...)
		if err != nil {
			t.Errorf("%s: %v", c.command, err)
			continue
		}
		want := map[string]any{"version": 1.0, "kind": c.kind, "data": post(t, socket, c.method, c.request)}
		if got := decode(t, text); !reflect.DeepEqual(got, want) {
			t.Errorf("%s printed\n%v\nwant\n%v", c.command, got, want)
		}
	}
}

func TestStreamsPrintOneJSONObjectPerLine(t *testing.T) {
	socket := newSidecar(t)
	text, err := run(t.Context(), "multicall", "starling.ping", "--stream", "-o", "json", "--socket", socket)
	if lines := strings.Split(strings.TrimSpace(text), "\n"); err != nil || len(lines) != 4 || !strings.Contains(lines[3], `"end":{`) {
		t.Errorf("got %v, want three results and the end:\n%s", err, text)
	}
	text, err = run(t.Context(), "events", "--count", "1", "-o", "json", "--socket", socket)
	if err != nil || strings.Count(text, "\n") != 1 || !strings.Contains(text, `"kind":"WatchMembersResponse"`) {
		t.Errorf("got %v, want the members:\n%s", err, text)
	}
}

func TestTheContentTypeFollowsFromThePayload(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "binary")
	if err := os.WriteFile(binary, []byte{0xff, 0}, 0o600); err != nil {
		t.Fatal(err)
	}
	const text, object = "text/plain; charset=utf-8", "application/json"
	for arg, want := range map[string]string{
		"hello": text, "1e3": text, "42": text, "true": text, `"quoted"`: text, "{not JSON": text, "": text,
		`{"sku": 7}`: object, " [1, 2]\n": object, "@" + binary: "",
	} {
		c := &cobra.Command{}
		c.SetContext(t.Context())
		p, err := PayloadFlag(c)([]string{arg})
		if err != nil || p.GetContentType() != want {
			t.Errorf("%q has the content type %q, %v; want %q", arg, p.GetContentType(), err, want)
		}
	}
	c := &cobra.Command{}
	payload := PayloadFlag(c)
	if err := c.Flags().Set("content-type", "text/csv"); err != nil {
		t.Fatal(err)
	}
	if p, err := payload([]string{"[1]"}); err != nil || p.GetContentType() != "text/csv" || string(p.GetData()) != "[1]" {
		t.Errorf("got %v, %v", p, err)
	}
}

// TestTextOfOthersCannotControlTheTerminal: the names of nodes and applications, and replies, have escape sequences.
func TestTextOfOthersCannotControlTheTerminal(t *testing.T) {
	const title, name = "\x1b]0;title\x07", "b\x1b]0;title\x07"
	socket := newSidecarOf(t, "a", name)
	app, err := client.Dial(t.Context(), client.Options{Socket: socket, Application: title})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = app.Close() }()
	terminal, tty, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	var seen bytes.Buffer
	var reading sync.WaitGroup
	reading.Go(func() { _, _ = io.Copy(&seen, terminal) }) // until the other end is closed
	for _, args := range [][]string{
		{"members"}, {"members", "-o", "json"}, {"status"}, {"events", "--count", "1"}, {"ping"}, {"multicall", "starling.ping", title},
		{"multicall", "starling.ping", title, "--stream"}, {"call", name, "starling.ping", title}, {"call", name + "x", "m"}, {"await", "1"},
	} {
		root := newRoot(append(args, "--socket", socket))
		root.SetOut(tty)
		term.Fprintf(tty, "== %s: %v\n", args[0], root.ExecuteContext(t.Context()))
	}
	_ = tty.Close()
	reading.Wait()
	if text := seen.String(); strings.Contains(text, title) || strings.Count(text, "title") < 10 {
		t.Errorf("a command wrote an escape sequence, or not the names:\n%q", text)
	}
}

func TestAnInterruptedCallIsNotASuccess(t *testing.T) {
	for _, flags := range []string{"", "--stream", "--batch 1", "--batch 1 -o json"} {
		t.Run(flags, func(t *testing.T) { interruptCall(t, strings.Fields(flags)) })
	}
}

func interruptCall(t *testing.T, flags []string) {
	socket := newSidecar(t)
	ctx, cancel := context.WithCancel(t.Context())
	app, err := client.Dial(ctx, client.Options{Socket: socket})
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	if err := app.Handle(ctx, "m", func(ctx context.Context, _ *client.Request) (client.Payload, error) {
		cancel()
		<-ctx.Done()
		return client.Payload{}, nil
	}); err != nil {
		t.Fatal(err)
	}
	line := append([]string{"multicall", "m", "--timeout", "1m", "--socket", socket}, flags...)
	if _, err := run(ctx, line...); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}

func TestTheLastLineCountsTheListedMembers(t *testing.T) {
	var out strings.Builder
	PrintMembers(&out, &starlingv1.ListMembersResponse{
		Members:  []*starlingv1.Member{{Status: "alive"}, {Status: "down"}, {Status: "alive"}},
		Snapshot: &starlingv1.Snapshot{Size: 2, AgeSeconds: 3},
	})
	if want := "\n3 members, unchanged for 3s\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %q, want the end %q", out.String(), want)
	}
}

func TestErrorsHaveTheErrorCode(t *testing.T) {
	_, err := run(t.Context(), "call", "nobody", "starling.ping", "--socket", newSidecar(t))
	if err == nil || !strings.Contains(err.Error(), "(NODE_UNKNOWN)") || strings.Contains(err.Error(), "not_found") {
		t.Errorf("got %v", err)
	}
}

func TestAnEventKeepsItsFields(t *testing.T) {
	e := client.Event{
		Topic: "t", Origin: "a", OriginID: "1", Payload: client.Text("x"), Reason: "r", Metadata: map[string]string{"k": "v"}, EarlierUnknown: true,
	}
	m := eventMessage(e)
	if m.GetPayload().GetContentType() != e.Payload.ContentType {
		t.Errorf("the payload is %v", m.GetPayload())
	}
	e.Gap = 2
	gap := eventMessage(e)
	fields := (&starlingv1.Event{}).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		// The library consumes these fields: it confirms events, and unpacks batches.
		isConsumed := f.Name() == "id" || f.Name() == "count" || f.Name() == "own_metadata"
		if !isConsumed && !m.ProtoReflect().Has(f) && !gap.ProtoReflect().Has(f) {
			t.Errorf("the field %s is missing", f.Name())
		}
	}
}

// A sidecar that was restarted does not know how long the others have been down.
func TestTheAgeOfAStatusIsAMinimumWithoutContact(t *testing.T) {
	m := &starlingv1.MemberEvidence{Member: &starlingv1.Member{Name: "b", NodeId: "0123456789", Status: "down"}, Since: timestamppb.Now()}
	for _, c := range []struct {
		heard *timestamppb.Timestamp
		want  string
	}{{nil, " has been down for at least "}, {timestamppb.Now(), " has been down for "}} {
		m.Heard = c.heard
		var out bytes.Buffer
		printMemberEvidence(&out, m)
		if first, _, _ := strings.Cut(out.String(), "\n"); !strings.Contains(first, c.want) || strings.Contains(first, "at least") != (c.heard == nil) {
			t.Errorf("last contact %v: %s", c.heard, first)
		}
	}
}
