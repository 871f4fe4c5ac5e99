package main

import (
	"encoding/xml"
	"slices"
	"strings"
	"testing"
)

func TestARunOfSizesReplacesItsFiguresOnAllPages(t *testing.T) {
	dir := copyOfPages(t)
	run := &scaleRun{Rows: []scaleRow{
		{System: "Starling", Nodes: 10, Figures: map[string]float64{"multicall": 0.5, "connections": 6}},
		{System: "Starling", Nodes: 100, Figures: map[string]float64{"multicall": 7, "connections_max": 9}},
		{System: "Serf", Nodes: 100, Figures: map[string]float64{"multicall": 1234, "connections_max": 0}},
		{System: "NATS", Nodes: 100, Figures: map[string]float64{"connections_max": 6}},
	}}
	if err := publishRows(dir, scaleFile, run, "system"); err != nil {
		t.Fatal(err)
	}
	wantText(t, read(t, dir, clusterPage), "| multicall: ms | Starling | 0.5 | 7 |\n|  | Serf | - | 1,200 |\n")
	wantText(t, read(t, dir, readmeFile), "| 7 | 1,200 | - | - | - |", "| 9 | 0 | 6 | - | 1.5 |")
	plot := read(t, dir, scalePlotFile)
	wantText(t, plot, "multicall: ms (log scale)", ">10,000<")
	if err := xml.Unmarshal([]byte(plot), new(any)); err != nil || strings.Contains(plot, "NaN") {
		t.Errorf("the plot is not valid (%v):\n%s", err, plot)
	}
}

func TestThePlotOfSizesShowsNothingSimulated(t *testing.T) {
	run := &scaleRun{Rows: []scaleRow{
		{System: "Starling", Nodes: 10, Figures: map[string]float64{"multicall": 1}},
		{System: "Starling", Nodes: 100, Figures: map[string]float64{"multicall": 7}},
		{System: simulated, Nodes: 1000, Figures: map[string]float64{"multicall": 2}},
	}}
	if plot := run.plot(); strings.Contains(plot, simulated) || strings.Contains(plot, "1,000") {
		t.Errorf("the plot has a simulated figure:\n%s", plot)
	}
}

func TestAMistakeInTheOptionsOfSizesIsRefused(t *testing.T) {
	for _, wrong := range []string{
		"-n 3", "-n x", "-n= -simulated=", "-systems redis", "-report -n 10", "more",
		"-compare .. -report", "-compare .. -n=", "-compare .. -large",
	} {
		if _, err := parseScale(strings.Fields(wrong)); err == nil {
			t.Errorf("%s is accepted", wrong)
		}
	}
	if _, err := parseScale([]string{"-report", "-keep"}); err != nil {
		t.Error(err)
	}
}

func TestARatioOfSizesNeedsBothSystemsWithTheSameSize(t *testing.T) {
	run := &scaleRun{Rows: []scaleRow{
		{System: "Starling", Nodes: 10, Figures: map[string]float64{"idle_cpu": 5}},
		{System: "Starling", Nodes: 100, Figures: map[string]float64{"idle_cpu": 3}},
		{System: "Serf", Nodes: 100, Figures: map[string]float64{"idle_cpu": 2}},
	}}
	run.addRatio("idle_cpu", serf)
	wantText(t, run.Table(), "| the same ÷ Serf | Starling | - | 1.5 |\n")
}

func TestARepeatedMeasurementShowsItsMedianAndItsRange(t *testing.T) {
	s := &sizing{figures: map[string]float64{}}
	s.setMedian("deploy_cpu", []float64{180, 45, 130})
	run := &scaleRun{Rows: []scaleRow{{System: "Starling", Nodes: 100, Figures: s.figures}}}
	wantText(t, run.Table(), "| Starling | 130 (45 to 180) |\n")
}

func TestAComparisonOfTwoTreesDividesTheirMedians(t *testing.T) {
	got := versus([]float64{90, 21.2, 21}, []float64{20, 19, 24})
	wantText(t, got, "21.2 (21 to 90) against 20 (19 to 24), ratio 1.06")
}

func TestARunOfTheLargePartKeepsTheOtherFigures(t *testing.T) {
	o, err := parseScale([]string{"-large", "-report"})
	if err != nil || len(o.sizes)+len(o.simulated) > 0 || len(o.played) != 2 || len(o.embedded) != 2 {
		t.Fatalf("%+v, %v", o, err)
	}
	if _, err := parseScale([]string{"-large", "-report", "-played=100"}); err == nil {
		t.Error("another size is published")
	}
	dir := copyOfPages(t)
	run := &scaleRun{Rows: []scaleRow{
		{System: withSeeds, Nodes: 2000, Figures: map[string]float64{"played_newcomer": 1234}},
		{System: withKubernetes, Nodes: 2000, Figures: map[string]float64{"played_idle": 4.321}},
		{System: inProcess.name, Nodes: 100, Figures: map[string]float64{"multicall": 9, "lost": 123}},
		{System: nats.name, Nodes: 100, Figures: map[string]float64{"multicall": 6}},
	}}
	run.addRatio("multicall", nats)
	if err := publishRows(dir, largeFile, run, "system"); err != nil {
		t.Fatal(err)
	}
	wantText(t, read(t, dir, clusterPage), "| seeds | 1,200 |\n", "| Kubernetes | 4.3 |\n", "| idle: bytes/s per node |",
		"| the same ÷ NATS | Starling, embedded | 1.5 |\n", "| Starling, embedded | 123 |\n")
	wantText(t, read(t, dir, guidePage), "4.3 millicores", "and 1.5 with 100")
	if read(t, dir, readmeFile) != read(t, root, readmeFile) {
		t.Error("the README has changed")
	}
}

func TestThePathsAreMeasuredInAWholeRunOrAlone(t *testing.T) {
	for options, want := range map[string][]string{
		"-report":                 {scaleFile, largeFile, pathsFile},
		"-report -paths":          {pathsFile},
		"-report -large":          {largeFile},
		"-report -large -paths":   {largeFile, pathsFile},
		"-systems starling -n 50": {scaleFile, largeFile},
	} {
		o, err := parseScale(strings.Fields(options))
		var got []string
		for _, part := range o.parts() {
			got = append(got, part.file)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s measures %v with the error %v, want %v", options, got, err, want)
		}
	}
}

func TestARunOfThePathsKeepsTheOtherFigures(t *testing.T) {
	dir := copyOfPages(t)
	run := &scaleRun{Rows: []scaleRow{
		{System: starling.name, Nodes: pathsNodes, Figures: map[string]float64{"multicall": 1, "multicall_caller": 4}},
		{System: onTree.name, Nodes: pathsNodes, Figures: map[string]float64{"multicall": 2, "multicall_caller": 3}},
	}}

	if err := publishRows(dir, pathsFile, run, "system"); err != nil {
		t.Fatal(err)
	}

	wantText(t, read(t, dir, guidePage), "| multicall, ms | 1 | 2 |\n", "µs | 4 | 3 |\n")
	wantText(t, read(t, dir, clusterPage), "caller's sidecar | Starling | 4 |\n", "| idle: bytes/s per node |")
}
