package main

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/bench/load"
)

func TestARatioComparesTheSameRound(t *testing.T) {
	ours, other := &Series{Values: []float64{2, 30, 400}}, &Series{Values: []float64{1, 100, 100}} // the ratio of the medians is 0.3
	if got := ours.to(other).median; got != 2 {
		t.Errorf("the ratio is %v, want 2", got)
	}
	if got := (&Series{Values: []float64{3, 1}}).median(); got != 2 {
		t.Errorf("the median of two rounds is %v, want 2", got)
	}
}

func TestAPagePrintsTheQuotientAndWarnsOfAWideSpread(t *testing.T) {
	ours := &Series{Values: []float64{2, 30, 400}}
	for want, other := range map[string][]float64{
		"**0.3** (uncertain; single rounds: 1.15–3)": {1, 100, 100},
		"**2**": {1, 15, 200},
	} {
		if got := ratioCell(ours, &Series{Values: other}); got != want {
			t.Errorf("the cell is %s, want %s", got, want)
		}
	}
}

func TestTheCPUTimeIsThatOfAllProcessesForOneOperation(t *testing.T) {
	var s Series
	s.add(sample{operations: 100, lost: 1, facts: []Fact{{"copies", 9}}}, cpuUse{3e6, 1e6, 2e6})
	s.add(sample{operations: 400, lost: 2, facts: []Fact{{"copies", 11}}}, cpuUse{5e6, 1e6, 1e6})
	if math.Abs(s.busiest()-6) > 1e-9 {
		t.Errorf("the busiest process needs %v µs, want 6", s.busiest())
	}
	if math.Abs(s.cpu()-20) > 1e-9 || s.Lost != 3 || !slices.Equal(s.facts(), []Fact{{"copies", 10}}) {
		t.Errorf("got %v µs, %d lost and %v; want 20 µs, 3 lost and 10 copies", s.cpu(), s.Lost, s.facts())
	}
}

func TestLostMessagesDoNotAddToTheRate(t *testing.T) {
	began := time.Unix(100, 0)
	s, err := deliveryRate(began, 1000, []load.Result{{Count: 1000, Last: 102e9}, {Count: 600, Last: 101e9}})
	if err != nil || s.figure != 400 || s.lost != 400 || s.operations != 1000 {
		t.Errorf("got %+v and %v, want 400 per second and 400 lost deliveries of 1000 messages", s, err)
	}
	if _, err := deliveryRate(began, 1000, []load.Result{{Count: 1001, Last: 101e9}, {Count: 999, Last: 101e9}}); err == nil {
		t.Error("a duplicate hides a lost message")
	}
}

func TestAMessageHasArrivedWhenTheLastNodeHasIt(t *testing.T) {
	sent, first := []int64{10e6, 20e6, 30e6}, load.Result{Times: []int64{11e6, 24e6, 31e6}}
	if s := arrivalTime(sent, []load.Result{first, {Times: []int64{12e6, 21e6, 0}}}); s.figure != 4 || s.lost != 1 {
		t.Errorf("got %+v, want 4 ms and 1 lost", s)
	}
	if s := arrivalTime(sent, []load.Result{first, {}}); s.figure != 1000*load.Quiet.Seconds() || s.lost != 3 {
		t.Errorf("with a node that has received nothing, got %+v", s)
	}
}

func TestOnlyARunningMemberIsSuspectedFalsely(t *testing.T) {
	v := newViews(3)
	for i := range 9 {
		if _, ok := v.correct(); ok {
			t.Fatalf("the lists are complete after %d of 9 events", i)
		}
		v.record(time.Unix(int64(i), 0), i/3, "up", nodeName(i%3))
	}
	v.record(time.Unix(20, 0), 0, "suspect", "node-1")
	if since, ok := v.correct(); !ok || since.Unix() != 8 {
		t.Fatalf("complete: %v, since %d; want since 8", ok, since.Unix())
	}
	v.killed["node-2"] = true
	v.record(time.Unix(21, 0), 0, "down", "node-2")
	v.record(time.Unix(22, 0), 1, "suspect", "node-2")
	if _, ok := v.correct(); ok {
		t.Fatal("a suspicion counts as noticing the kill")
	}
	v.record(time.Unix(23, 0), 1, "down", "node-2")
	if since, ok := v.correct(); !ok || since.Unix() != 23 || v.suspicions != 1 {
		t.Errorf("noticed: %v, at %d, with %d false suspicions; want at 23 with 1", ok, since.Unix(), v.suspicions)
	}
}

func TestAFigureHasThreeDigitsAndNoExponent(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 0.00001234: "0.0000123", 1.5: "1.5", 999.7: "1,000", 1234567: "1,230,000", math.Inf(1): "-"} {
		if got := figure(v); got != want {
			t.Errorf("%v is written as %s, want %s", v, got, want)
		}
	}
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// copyOfPages returns a directory with the files that -report reads, as they are in the source tree.
func copyOfPages(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{resultsFile, speedPage} {
		if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{resultsFile, readmeFile} {
		if err := writeFile(dir, name, read(t, root, name)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{outagesFile, scaleFile, largeFile, pathsFile, breadthFile} {
		if stored, err := os.ReadFile(filepath.Join(root, name)); err == nil {
			if err := writeFile(dir, name, string(stored)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir
}

func result(workload string, ours float64, system string, other float64) *Result {
	return &Result{Workload: workload, Nodes: 10, Machine: "7 cores, a model", Series: []*Series{
		{System: "Starling", Values: []float64{ours}, Operations: 10, AppCPU: 1e6, BusiestCPU: 3e5},
		{System: system, Values: []float64{other}, Operations: 10, SidecarCPU: 2e6, BusiestCPU: 9e5},
	}}
}

func wantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("the text lacks\n%s\nIt is:\n%s", part, text)
		}
	}
}

func TestARunReplacesAllFiguresOfThePages(t *testing.T) {
	dir := copyOfPages(t)
	run := page{
		result("typical", 400, "NATS", 100), result("multicall", 1, "NATS", 100),
		result("multicall-20ms", 99, "NATS", 100), result("steady", 6, "NATS", 2),
		result("multicall-regions", 123, "NATS", 456),
	}
	run[0].Series[1].Lost = 7
	if err := publish(dir, run); err != nil {
		t.Fatal(err)
	}
	text := read(t, dir, speedPage)
	wantText(t, text, "| 10 | NATS | 400 | 100 | **4** | 100 / 200 | 30 / 90 | 0 / 7 |\n",
		"---|\n| a multicall | 10 | NATS | 1 | 100 | **0.01** | 100 / 200 | 30 / 90 | 0 / 0 |\n")
	if rows := strings.Count(text, "** | "); rows != len(run) {
		t.Errorf("the page has %d rows with a ratio, but the run has %d results:\n%s", rows, len(run), text)
	}
	wantText(t, read(t, dir, plotFile), ">100</text>") // a hundredth of the time is 100 times the speed
	wantText(t, text, "Machine: 7 cores,")
	wantText(t, read(t, dir, readmeFile), "regions: multicall, ms | 120 | - | 460 | - | 0.27 |",
		"regions: abcast, ms | - | - | - | - |")
	wantText(t, read(t, dir, guidePage),
		"| 400 per second | NATS: 100 per second, 7 lost | 4.0 × faster |",
		"| 99 ms | NATS: 100 ms | about as fast |",
		"| 6 ms | NATS: 2 ms | 3.0 × slower |")
}

func TestAFailureLeavesTheOtherResultsOnThePages(t *testing.T) {
	dir := copyOfPages(t)
	run := page{
		{Workload: "typical", Nodes: 10, Failed: []string{"Starling"}},
		result("steady", 100, "NATS", 300),
		result("multicall-20ms", 1, "Erlang", 2),
	}
	run[2].Failed = []string{"NATS"}
	if err := publish(dir, run); err != nil {
		t.Fatal(err)
	}
	wantText(t, read(t, dir, speedPage), "each message: Starling\n* a multicall, round trip 20 ms: NATS\n",
		"| NATS | 100 | 300 |", "| Erlang | 1 |")
	wantText(t, read(t, dir, guidePage), "3.0 × faster", "each message | - | - | the measurement has failed |",
		"20 ms | - | - | the measurement has failed |")
}

func TestOnlyAWholeRunIsPublished(t *testing.T) {
	for _, partial := range []string{
		"-workloads typical", "-n 3", "-systems nats", "-starling ..,other", "-starling other", "-budget 128", "-cell 1s",
	} {
		if _, err := parse(strings.Fields(partial)); err != nil {
			t.Errorf("%s is refused without -report: %v", partial, err)
		}
		if _, err := parse(strings.Fields("-report " + partial)); err == nil {
			t.Errorf("-report accepts %s", partial)
		}
	}
	for _, whole := range []string{"-report", "-report -rounds 3", "-report -workloads none"} {
		if _, err := parse(strings.Fields(whole)); err != nil {
			t.Errorf("%s: %v", whole, err)
		}
	}
}

func TestThePublishedPagesAreWrittenFromTheTemplatesAndTheResults(t *testing.T) {
	dir := copyOfPages(t)
	if err := publishAgain(dir); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{guidePage, clusterPage, outagesPage, speedPage, plotFile, scalePlotFile, readmeFile} {
		if read(t, dir, name) != read(t, root, name) {
			t.Errorf(`%s is out of date; edit bench/*.tmpl and run: make bench BENCHFLAGS="-report -workloads none"`, name)
		}
	}
}

func TestThePublishedLoadIsNotThatOfThePreviousBenchmark(t *testing.T) {
	for readings, want := range map[string]string{"47 9 0.8": "0.8", "0.2": "0.2", "9 4 5": "5", "unknown": "unknown"} {
		rest := strings.Fields(readings)
		got := settledLoad(rest[0], func() string {
			rest = rest[1:]
			return rest[0]
		})
		if got != want {
			t.Errorf("the readings %s give the load %s, want %s", readings, got, want)
		}
	}
}
