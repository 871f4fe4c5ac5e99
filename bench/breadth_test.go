package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/bench/features"
)

// seriesOf returns a series in which the caller has half of each time, and the handlers nothing.
func seriesOf(totals ...float64) *Series {
	s := &Series{}
	for _, total := range totals {
		s.add(sample{figure: total, facts: []Fact{{Value: total / 2}, {Value: total / 2}, {}}}, cpuUse{})
	}
	return s
}

func TestARowHasTheMediansOfItsRoundsAndOfTheirRatios(t *testing.T) {
	r := breadthRow{Feature: "put", Value: "small", Interface: "Go", Count: 5000, Counted: "entries", Peer: "Redis"}
	r = r.with(comparison{
		ours:  seriesOf(20, 300, 4000),
		peer:  seriesOf(10, 1000, 1000), // the ratio of the medians is 0.3
		fewer: seriesOf(20, 200, 1000),
		trees: []*Series{seriesOf(40, 600, 8000)},
	})
	alone := breadthRow{Feature: "members", Value: "small", Interface: "HTTP"}.with(comparison{ours: seriesOf(8)})
	failed := breadthRow{Feature: "call", Value: "1MB", Interface: "Node", Failed: true}

	var table strings.Builder
	breadthRows{r, alone, failed}.writeTable(&table, []string{"../old"})
	wantText(t, regexp.MustCompile("  +").ReplaceAllString(table.String(), "|"),
		"|total µs|to the peer|to a tenth|to ../old\n",
		"\nput small Go|5,000 entries|150|150|0|300|2 × Redis|1.5 ×|0.5 ×\n",
		"\nmembers small HTTP|-|4|4|0|8|-|-\n",
		"\ncall 1MB Node|failed\n")
}

func TestEachRowIsComparedWithTheRightStages(t *testing.T) {
	f := feature{name: "put", peer: redisPeer}
	c := featureCase{viaHTTP, features.Small}
	trials := map[trialKey]*trial{}
	var stages [][]*stage
	for i, totals := range [][]float64{{12, 6, 4}, {60, 15, 10}} {
		var systems []*stage
		for j, cluster := range f.clusters(breadthOptions{trees: []string{"..", "other"}}) {
			s := &stage{cluster: cluster, count: i + 1}
			trials[keyOf(s, c)] = &trial{series: *seriesOf(totals[j])}
			systems = append(systems, s)
		}
		stages = append(stages, systems)
	}
	rows := f.rows(c, stages, trials)
	var got []float64
	for _, r := range rows {
		got = append(got, r.ToPeer, r.ToFewer, r.ToTrees[0])
	}
	if want := []float64{3, 0, 2, 6, 5, 4}; !slices.Equal(got, want) {
		t.Errorf("the ratios are %v, want %v", got, want)
	}

	stages[1][2].failed = os.ErrClosed
	if got := f.rows(c, stages, trials).Failures(); got != "put small HTTP" {
		t.Errorf("after a failure of the peer, the failed rows are %q", got)
	}
}

func TestThePageHasTheWorstRowOfEachInterfaceAndFeature(t *testing.T) {
	dir := copyOfPages(t)
	run := &breadthRun{Machine: "7 cores", Rows: breadthRows{
		{Feature: "call", Value: "small", Interface: "Go", Total: 100, Peer: "NATS", ToPeer: 1.5},
		{Feature: "call", Value: "1MB", Interface: "Go", Total: 90000, Peer: "NATS", ToPeer: 2},
		{Feature: "hold", Value: "small", Interface: "Node", Count: 30, Counted: "keys", Total: 7, ToFewer: 1.1},
		{Feature: "hold", Value: "small", Interface: "Go", Count: 30, Counted: "keys", Total: 5, ToFewer: 3},
		{Feature: "get", Value: "small", Interface: "HTTP", Count: 50, Counted: "entries", Total: 9,
			Peer: "Redis", ToPeer: 4, ToFewer: 1.2},
		{Feature: "burst", Value: "1MB", Interface: "Python", Failed: true},
	}}
	if err := publishRows(dir, breadthFile, run, "feature"); err != nil {
		t.Fatal(err)
	}
	wantText(t, read(t, dir, guidePage),
		"---|\n| HTTP | get, small, 50 entries | 9 | 4 × Redis |\n| Go | call, 1MB | 90,000 | 2 × NATS |\n\n",
		"---|\n| Go | hold, small, 30 keys | 5 | 3 × |\n| HTTP | get, small, 50 entries | 9 | 1.2 × |\n\n",
		"These rows failed: burst 1MB Python.\n\n",
		"Machine: 7 cores.")
}

func TestAPatternSelectsRowsByFeatureValueAndInterface(t *testing.T) {
	var got []string
	for _, f := range allFeatures {
		for _, c := range f.cases(regexp.MustCompile("^call 1MB (Go|Node)|^get 50kB HTTP")) {
			got = append(got, f.row(c, 0).name())
		}
	}
	if want := []string{"call 1MB Go", "call 1MB Node", "get 50kB HTTP"}; !slices.Equal(got, want) {
		t.Errorf("the rows are %q, want %q", got, want)
	}
}

func TestOnlyAWholeRunOfFeaturesIsPublished(t *testing.T) {
	for _, partial := range []string{"-rows call", "-starling ..,other", "-rounds 1", "-cell 1ms"} {
		if _, err := parseBreadth(strings.Fields(partial)); err != nil {
			t.Errorf("%s is refused without -report: %v", partial, err)
		}
		if _, err := parseBreadth(strings.Fields("-report " + partial)); err == nil {
			t.Errorf("-report accepts %s", partial)
		}
	}
	if _, err := parseBreadth(strings.Fields("-report -rounds 9")); err != nil {
		t.Error(err)
	}
	for _, mistake := range []string{"-rows (", "-rows nothing", "-rounds 0", "-cell 0s", "-starling=", "call"} {
		if _, err := parseBreadth(strings.Fields(mistake)); err == nil {
			t.Errorf("%s is accepted", mistake)
		}
	}
}

func TestTheOperationsOfACellGrowInStepsAndNeverFall(t *testing.T) {
	for took, want := range map[time.Duration]int{time.Hour: 10, time.Second / 2: 20, time.Microsecond: 80} {
		if got := operationsFor(time.Second, 10, took); got != want {
			t.Errorf("after 10 operations in %v, a second has %d, want %d", took, got, want)
		}
	}
}

func TestTheValuesHaveTheSizesOfTheirNamesAndTheirVersionsDiffer(t *testing.T) {
	for value, size := range map[features.Value]int{features.Medium: 50e3, features.Large: 1e6} {
		file := filepath.Join(t.TempDir(), value.Name)
		if err := value.Write(file); err != nil {
			t.Fatal(err)
		}
		first := read(t, features.VersionFile(file, 0))
		if len(first) < size*97/100 || len(first) > size*103/100 {
			t.Errorf("the value %s has %d bytes", value.Name, len(first))
		}
		if first == read(t, features.VersionFile(file, 1)) {
			t.Errorf("the versions of the value %s are equal", value.Name)
		}
	}
}
