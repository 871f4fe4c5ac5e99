package stored

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/apiclient"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/buckets"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
)

func hasAllEntries(t *testing.T, s sample) {
	c := newCluster(t, 1, "")
	n := c.Node(1)
	s.copyTo(n, "entries")
	n.Start()
	c.Sleep(time.Second)

	// The release that wrote the file has listed these entries. It had deleted flags/removed.
	const text = "text/plain; charset=utf-8"
	want := []string{
		`siblings carts/ada by 49b3ac10: ` + text + ` "rice"`,
		`siblings carts/ada by 49b3ac10: ` + text + ` "tea"`,
		`lww flags/bytes by 49b3ac10:  "` + strings.Repeat(`\x00\xff\x80`, 100) + `"`,
		`lww flags/expiring by 49b3ac10: ` + text + ` "x" until 2027-01-09T13:17:05.533Z`,
		`lww flags/größe/大 by 49b3ac10: ` + text + ` "ü"`,
		`lww flags/json by 49b3ac10: application/json "{\"a\":[1]}"`,
		`lww flags/text by 49b3ac10: ` + text + ` "on"`,
		`lww flags@shop/text by 49b3ac10: ` + text + ` "on"`,
		`counter visits/expiring by : application/json "1" until 2027-01-09T13:17:05.762Z`,
		`counter visits/large by : application/json "4000000000000000000"`,
		`counter visits/negative by : application/json "-4"`,
		`counter visits/small by : application/json "7"`,
		`counter visits@shop/small by : application/json "2"`,
	}
	if got := listEntries(t, c); !slices.Equal(got, want) {
		t.Fatalf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}

	sum, err := n.Client().Bucket("visits").Add(t.Context(), "small", 1)
	if err != nil || sum != 8 {
		t.Errorf("the counter continues with %d, %v; want 8", sum, err)
	}
	carts := n.Client().Bucket("carts")
	siblings, err := carts.Entries(t.Context())
	check(t, err)
	check(t, carts.Put(t.Context(), "ada", client.Text("merged"), client.Siblings(siblings[0])))
	if merged, err := carts.Entries(t.Context()); len(merged) != 1 {
		t.Errorf("after a merge, the key has the values %v, %v; want one", merged, err)
	}
}

// listEntries returns a line for each entry of node-1. The client library does not show when an entry expires.
func listEntries(t *testing.T, c *nodetest.Cluster) (lines []string) {
	t.Helper()
	state := starlingv1connect.NewStateServiceClient(apiclient.New(client.HTTPClient(c.Node(1).Socket())))
	list, err := state.ListBuckets(c.Context(), &starlingv1.ListBucketsRequest{})
	check(t, err)
	for _, b := range list.GetBuckets() {
		entries, err := state.ListEntries(c.Context(), &starlingv1.ListEntriesRequest{Bucket: b.GetName()})
		check(t, err)
		for _, e := range entries.GetEntries() {
			value := e.GetValue()
			line := fmt.Sprintf("%s %s/%s by %.8s: %s %q", b.GetPolicy(), b.GetName(), e.GetKey(), e.GetNodeId(),
				value.GetContentType(), value.GetData())
			if e.GetExpires() != nil {
				line += " until " + e.GetExpires().AsTime().Format(time.RFC3339Nano)
			}
			lines = append(lines, line)
		}
	}
	return lines
}

func startWithEntries(t *testing.T, s sample, file string) *nodetest.Cluster {
	t.Helper()
	c := newCluster(t, 1, "")
	s.copyTo(c.Node(1), file)
	c.Node(1).Start()
	c.Sleep(time.Second)
	return c
}

// The revived count shows that the counts of the backup are in the sum, so a second restore must not add them.
func knowsTheRevivedCount(t *testing.T, s sample) {
	c := startWithEntries(t, s, "entries")
	state := starlingv1connect.NewStateServiceClient(apiclient.New(client.HTTPClient(c.Node(1).Socket())))
	backup := []*starlingv1.SavedCount{{Writer: []byte("the first writer"), Started: 1, Changed: 1, Sum: 40}}
	request := &starlingv1.RestoreCounterRequest{Bucket: "visits", Key: "all", Counts: backup}
	if r, err := state.RestoreCounter(c.Context(), request); err != nil || r.GetChanged() {
		t.Errorf("a second restore returns %v, %v; want no change", r, err)
	}
	wantPart(t, "the list", strings.Join(listEntries(t, c), "\n"), `counter visits/all by : application/json "42"`)
}

func hasTheEntriesOfItsGroup(t *testing.T, s sample) {
	list := strings.Join(listEntries(t, startWithEntries(t, s, "entries@shop")), "\n")
	wantPart(t, "the list", list, "lww carts@shop/ada")
	wantPart(t, "the list", list, `"milk"`)
}

// hasTheAppendedChanges returns the test of a file whose first block has the keys changed, deleted and kept. The file
// must open after a stop of some length, also if a sidecar has set it aside.
func hasTheAppendedChanges(stop time.Duration, file, bucket string, counters ...string) func(*testing.T, sample) {
	return func(t *testing.T, s sample) {
		var want []string
		for _, entry := range []string{`added "second"`, `changed "second"`, `kept "first"`} {
			want = append(want, "lww "+bucket+"/"+entry)
		}
		want = append(want, counters...)
		<-time.After(stop)
		for _, name := range []string{file, "entries.unused"} {
			c := newClusterWithKey(t)
			c.Node(1).WriteFile(name, s.read(file))
			c.Node(1).Start()
			c.Sleep(10 * time.Second)

			got := listEntries(t, c)
			for at, line := range got {
				got[at] = writerAndType.ReplaceAllString(line, " ")
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s has %q, want %q", name, got, want)
			}
		}

		// No list shows an expired counter.
		saved, err := buckets.ReadFile(filepath.Join("testdata", s.name, file))
		check(t, err)
		if slices.ContainsFunc(saved.Entries, func(e protocol.SharedEntry) bool { return e.Key == "visits/minute" }) {
			t.Error("the file has the counter that its last block has removed")
		}
	}
}

var writerAndType = regexp.MustCompile(` by [^"]*`)

// Without the mark, a node suggests the restore of a file that 0.16.0 has saved and that was set aside.
func suggestsNoRestore(t *testing.T, s sample) {
	for _, hasMark := range []bool{false, true} {
		c := newCluster(t, 1, "")
		n := c.Node(1)
		n.WriteFile("entries.unused", sample{t, "state"}.read("entries"))
		if hasMark {
			s.copyTo(n, "restored-entries.unused")
		}
		n.Start()
		if strings.Contains(n.Log(), "starling state restore") == hasMark {
			t.Errorf("the mark exists: %t; the log is:\n%s", hasMark, n.Log())
		}
	}
}
