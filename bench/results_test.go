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

func TestTheCPUTimeIsThatOfAllProcessesForOneOperation(t *testing.T) {
	var s Series
	s.add(sample{operations: 100, lost: 1, facts: []Fact{{"copies", 9}}}, 3*time.Millisecond, time.Millisecond)
	s.add(sample{operations: 400, lost: 2, facts: []Fact{{"copies", 11}}}, 5*time.Millisecond, time.Millisecond)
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

func emptyDocs(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "figures"), 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestAPartialRunReplacesOnlyItsRows(t *testing.T) {
	dir := emptyDocs(t)
	for _, run := range []struct {
		workload string
		nodes    int
		value    float64
	}{{"multicall", 10, 1}, {"subscriber", 10, 200}, {"subscriber", 3, 300}, {"subscriber", 10, 400}} {
		r := &Result{Workload: run.workload, Nodes: run.nodes, Series: []*Series{
			{System: "Starling", Values: []float64{run.value}, Operations: 10, AppCPU: time.Millisecond},
			{System: "NATS", Values: []float64{100}, Operations: 10, SidecarCPU: 2 * time.Millisecond, Lost: 7},
		}}
		if err := publish(dir, r); err != nil {
			t.Fatal(err)
		}
	}
	page := read(t, dir, "benchmarks.md")
	for _, want := range []string{
		"---|\n| messages to a topic with one subscriber | 3 | NATS | 300 | 100 | **3** | 100 / 200 | 0 / 7 |\n" +
			"| messages to a topic with one subscriber | 10 | NATS | 400 | 100 | **4** | 100 / 200 | 0 / 7 |\n\n",
		"---|\n| a multicall | 10 | NATS | 1 | 100 | **0.01** | 100 / 200 | 0 / 7 |\n\n",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks\n%s\nIt is:\n%s", want, page)
		}
	}
	if plot := read(t, dir, "figures", "benchmarks.svg"); !strings.Contains(plot, ">100</text>") {
		t.Errorf("a hundredth of the time is not shown as 100 times the speed:\n%s", plot)
	}
}

func TestThePublishedPageIsWrittenFromTheTemplateAndTheResults(t *testing.T) {
	dir := emptyDocs(t)
	if err := os.WriteFile(filepath.Join(dir, "figures", "benchmarks.json"), []byte(read(t, docs, "figures", "benchmarks.json")), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := publish(dir); err != nil {
		t.Fatal(err)
	}
	if read(t, dir, "benchmarks.md") != read(t, docs, "benchmarks.md") {
		t.Error(`docs/benchmarks.md is out of date; edit bench/benchmarks.md.tmpl and run: make bench BENCHFLAGS="-report -workloads none"`)
	}
}
