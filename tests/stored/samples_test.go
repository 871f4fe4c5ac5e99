package stored

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/keys"
)

// tests has the test of each directory in testdata.
var tests = map[string]func(*testing.T, sample){
	"cache":             findsTheCachedMembers,
	"key":               keepsItsAuthority,
	"state":             hasAllEntries,
	"members":           needsMembers(3, 2),
	"members-lag":       needsMembers(21, 12),
	"missed":            reportsMissedCasts,
	"recoveries":        flushes("recoveries", "node-1", "node-2"),
	"hold":              flushes("entries", "node-2"),
	"hold-several":      flushes("entries", "node-2", "node-3"),
	"served":            knowsItsMethods,
	"served-members":    waitsForTheServingMember,
	"served-node":       knowsItsPredecessor,
	"served-port":       trustsThePort,
	"served-outlasting": awaitsTheApplication,
	"served-addresses":  passesOnTheAddresses,
	"served-recover":    knowsTheNamedRecovery,
	"state-revived":     knowsTheRevivedCount,
	"state-group":       hasTheEntriesOfItsGroup,
	"members-left":      countsAsNew,
	"members-forced":    needsNoSeeds,

	"roll":                 expectsTheInstancesOfTheRoll,
	"roll-changes":         expectsTheChangesOfTheRoll,
	"state-appended":       hasTheAppendedChanges(0, "entries", "flags", `counter visits/all "42"`),
	"state-appended-group": hasTheAppendedChanges(30*24*time.Hour, "entries@shop", "flags@shop"),
	"state-restored":       suggestsNoRestore,
	"mark-quiet":           flushes("entries", "node-1"),
}

func TestEachSampleOpensWhole(t *testing.T) {
	for name, written := range readTimes(t) {
		t.Run(name, func(t *testing.T) {
			test := tests[name]
			if test == nil {
				t.Fatal("this sample has no test; add one to the map tests")
			}
			synctest.Test(t, func(t *testing.T) {
				<-time.After(time.Until(written))
				test(t, sample{t, name})
			})
		})
	}
}

func TestTheSamplesTheirTestsAndTheTableAgree(t *testing.T) {
	files, err := filepath.Glob("testdata/*/*")
	check(t, err)
	var samples []string // a second file in a directory would repeat its name, and could go untested
	for _, file := range files {
		if file != "testdata/roll-changes/roll.changes" { // it has no meaning without the first file
			samples = append(samples, filepath.Base(filepath.Dir(file)))
		}
	}
	slices.Sort(samples)
	if got := slices.Sorted(maps.Keys(tests)); !slices.Equal(got, samples) {
		t.Errorf("there are tests for %v, want one for each of %v", got, samples)
	}
	if got := slices.Sorted(maps.Keys(readTimes(t))); !slices.Equal(got, samples) {
		t.Errorf("testdata/README.md lists %v, want %v", got, samples)
	}
}

// readTimes returns when each sample was written.
func readTimes(t *testing.T) map[string]time.Time {
	t.Helper()
	text, err := os.ReadFile("testdata/README.md")
	check(t, err)
	rows := regexp.MustCompile("(?m)^\\| `([\\w-]+)/[\\w@.-]+` \\| `[0-9a-f]+` \\| (\\S+) \\|")
	times := map[string]time.Time{}
	for _, row := range rows.FindAllStringSubmatch(string(text), -1) {
		times[row[1]], err = time.Parse(time.RFC3339, row[2])
		check(t, err)
	}
	return times
}

// A sample is a directory in testdata, with one file, or the two of the roll.
type sample struct {
	t    *testing.T
	name string
}

func (s sample) read(file string) string {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", s.name, file))
	check(s.t, err)
	return string(text)
}

// copyTo puts the file where a node with withFolder looks for it.
func (s sample) copyTo(n *nodetest.Node, file string) {
	s.t.Helper()
	name := file
	if !strings.Contains(file, "entries") && !strings.HasPrefix(file, "roll") {
		name = filepath.Base(n.Socket()) + "." + file // see nodetest.Node.MembersFile
	}
	n.WriteFile(name, s.read(file))
}

// newCluster returns nodes that have not started. Their only contact is node-1, like that of the nodes that wrote the
// samples. So discovery does not show the size of the cluster.
func newCluster(t *testing.T, nodes int, config string) *nodetest.Cluster {
	t.Helper()
	const discovery = "discovery: {sources: [{kind: static, contacts: [10.0.0.1:7827]}]}\n"
	return nodetest.New(t, nodetest.Options{Nodes: nodes, NoApps: true, Config: discovery + config, ConfigOf: withFolder})
}

// newClusterWithKey returns one node with the key that the files of 0.17.0 name.
func newClusterWithKey(t *testing.T) *nodetest.Cluster {
	t.Helper()
	c := newCluster(t, 1, "")
	var err error
	c.Key, err = keys.Parse(sample{t, "key"}.read("key"))
	check(t, err)
	return c
}

func withFolder(n *nodetest.Node) string {
	return fmt.Sprintf("state: {folder: %q, groups: [shop]}", n.Dir())
}

func wantPart(t *testing.T, what, text, part string) {
	t.Helper()
	if !strings.Contains(text, part) {
		t.Errorf("%s is %q, want %q in it", what, text, part)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
