package cli

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestFlagsKeepAllOfTheirValues(t *testing.T) {
	for line, want := range map[string]map[string]string{
		`--metadata etag="7"`:                            {"etag": `"7"`},
		`--metadata etag="Nw=="`:                         {"etag": `"Nw=="`},
		`--metadata a="1","2"`:                           {"a": `"1","2"`},
		`--metadata "a=1,2"`:                             {"a": "1,2"},
		`--metadata a=1,"b=2,3" --metadata c=`:           {"a": "1", "b": "2,3", "c": ""},
		`--header xkey:a --header XKey:b --header xkey:`: {"http.header.xkey": "a, b"},
	} {
		var got map[string]string
		c := &cobra.Command{RunE: func(*cobra.Command, []string) error { return nil }}
		metadataFlag(c, &got)
		httpFlags(c, &got)
		c.SetArgs(strings.Fields(line))
		if err := c.Execute(); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: got %q, %v; want %q", line, got, err, want)
		}
	}
}

func TestWhatIsIgnoredGetsAWarning(t *testing.T) {
	socket := newSidecar(t)
	lines := map[string]string{
		"abcast --topic news m text":       "the second argument is ignored",
		"call a m --group g":               "--group is ignored",
		"call --key k m --group=":          "--group is ignored",
		"state put / k v --hold --keep 1h": "--keep is ignored", // the invalid bucket ends the command
	}
	for _, command := range []string{"multicall m", "abcast m", "publish t", "members", "topics", "await 1"} {
		for _, flag := range []string{"--node", "--zone", "--group", "--serving", "--workload"} {
			lines[command+" "+flag+"="] = flag
		}
	}
	for _, command := range []string{"multicall m", "abcast m", "call a m", "cast a m"} {
		lines[command+" --header Content-Type:text/csv"] = "--content-type"
	}
	for line, want := range lines {
		var stderr strings.Builder
		root := newRoot(append(strings.Fields(line), "--socket", socket))
		root.AddCommand(State(), Publish(), Topics())
		root.SetOut(new(strings.Builder))
		root.SetErr(&stderr)
		_ = root.ExecuteContext(t.Context())
		if first, _, _ := strings.Cut(stderr.String(), "\n"); !strings.Contains(first, want) {
			t.Errorf("%s: got %q, want a warning with %q", line, &stderr, want)
		}
	}
}

func TestTheExitOfAScriptDecidesItsResult(t *testing.T) {
	serve := func(script string) (client.Payload, error) {
		return runCommand([]string{"sh", "-c", script}, "")(t.Context(), &client.Request{})
	}
	// The loop ends when it loses its pipe.
	if reply, err := serve("while echo >&2; do sleep 0.1; done & printf started"); string(reply.Data) != "started" {
		t.Errorf("got %q, %v; want the reply of a script that leaves a process", reply.Data, err)
	}

	_, err := serve("echo last words >&2; kill -KILL $$")
	failure, _ := errors.AsType[*client.AppError](err)
	if failure == nil || failure.Code != "exit_-1" || !strings.HasSuffix(failure.Message, "signal: killed; last words") {
		t.Errorf("got %v, want exit_-1 with the signal and the output", err)
	}
}

func TestAWatchPrintsMissedDeletionsOnceItHasAllKeys(t *testing.T) {
	type response = starlingv1.WatchEntriesResponse
	var out strings.Builder
	p := changePrinter{w: &out, shown: map[string]bool{}}
	for i, step := range []struct {
		response   *response
		keys, want string
	}{
		{&response{Reset_: true}, "a b c", "a is \nb is \nc is \n"},
		{&response{Reset_: true, Incomplete: "isolated"}, "", ""},
		{&response{Reset_: true, More: true}, "a", "a is \n"},
		{&response{}, "b", "b is \nc was deleted\n"},
		{&response{Reset_: true}, "", "a was deleted\nb was deleted\n"},
	} {
		for key := range strings.FieldsSeq(step.keys) {
			change := &starlingv1.KeyChange{Key: key, Entries: []*starlingv1.Entry{{Key: key}}}
			step.response.Changes = append(step.response.Changes, change)
		}
		out.Reset()
		p.print(step.response)
		if out.String() != step.want {
			t.Errorf("response %d prints %q, want %q", i, &out, step.want)
		}
	}
}
