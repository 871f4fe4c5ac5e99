// Package observed checks what a test has read from nodes. Clusters in virtual time and real processes share it.
//
// This package is not public API, and can change in any release.
package observed

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/rpc/client"
)

// Verdicts returns results by node name. It fails the test unless there is exactly one for each of the names.
func Verdicts(t testing.TB, list []client.NodeVerdict, names []string) map[string]client.NodeVerdict {
	t.Helper()
	by := map[string]client.NodeVerdict{}
	for _, v := range list {
		if earlier, twice := by[v.Name]; twice {
			t.Errorf("%s has two results: %+v and %+v", v.Name, earlier, v)
		}
		if !slices.Contains(names, v.Name) {
			t.Errorf("%s has a result, and is no node of the cluster: %+v", v.Name, v)
		}
		by[v.Name] = v
	}
	for _, name := range names {
		if _, has := by[name]; !has {
			t.Errorf("%s has no result", name)
		}
	}
	return by
}

// WantVerdicts expects one of the given verdicts from the nodes in failing, and a reply from all others.
func WantVerdicts(t testing.TB, list []client.NodeVerdict, names, failing []string, one ...client.Verdict) {
	t.Helper()
	by := Verdicts(t, list, names)
	for _, name := range names {
		v := by[name]
		if !slices.Contains(failing, name) && (!v.OK() || v.Executed != client.Yes) {
			t.Errorf("%s: %s (%s, %s, %s), want a reply", name, v.Verdict, v.Executed, v.Stage, v.Reason)
		}
		if slices.Contains(failing, name) && !slices.Contains(one, v.Verdict) {
			t.Errorf("%s: %s (%s, %s, %s), want one of %v", name, v.Verdict, v.Executed, v.Stage, v.Reason, one)
		}
	}
}

// Metrics returns the values of a response of /metrics by name and labels, such as starling_members{status="alive"}.
func Metrics(t testing.TB, text string) map[string]float64 {
	t.Helper()
	values := map[string]float64{}
	for line := range strings.SplitSeq(text, "\n") {
		if i := strings.LastIndexByte(line, ' '); i > 0 && line[0] != '#' {
			value, err := strconv.ParseFloat(line[i+1:], 64)
			if err != nil {
				t.Fatalf("a metric has no number: %s", line)
			}
			values[line[:i]] = value
		}
	}
	return values
}
