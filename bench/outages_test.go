package main

import (
	"strings"
	"testing"

	"github.com/starlingmesh/starling/bench/outages"
)

func TestEachBenchmarkKeepsTheFiguresOfTheOther(t *testing.T) {
	dir := copyOfPages(t)
	speed := page{result("typical", 400, "NATS", 100)}
	if err := publish(dir, speed); err != nil {
		t.Fatal(err)
	}
	first := outages.Figures{Purges: 900, StaleSeconds: 1000.4, AtEnd: 8, Unanswered: 4, Flushes: 1, Failed: 3}
	second := outages.Figures{Purges: 105, StaleSeconds: 20.4, Untrue: 7, StillUntrue: 2}
	run := &outageRun{Seeds: []int{1, 2}, Rows: outages.Rows{
		{Operation: "cut-entry", System: "starling", Seed: 1, Figures: first},
		{Operation: "nothing", System: "starling", Seed: 2, Figures: second},
		{Operation: "import-serial", System: "starling", Seed: 1, Figures: first, ImportSeconds: 14, HealthySeconds: 5},
		{Operation: "nothing", System: "loop", Seed: 2, Figures: second},
	}}
	wantText(t, run.Rows.ByOperation(), "| `cut-entry` | Starling | 1,000 | 8 (4) | 1 | 0 | 3 of 900 |\n")
	const total = "| Starling | 1,021 | 8 (4) | 1 | 7 (2) | 3 of 1,005 |\n"
	for _, step := range []func() error{
		func() error { return publishOutages(dir, run) },
		func() error { return publish(dir, speed) },
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
		wantText(t, read(t, dir, speedPage), "| NATS | 400 | 100 |")
		wantText(t, read(t, dir, outagesPage), total,
			"the load balancer for 20 s | 1,000 | - | - | - | - |\n",
			"| `import-serial` | Starling | 14.0 (5.0) | 1,000 | 8 (4) | 1 (0) |\n")
		wantText(t, read(t, dir, guidePage), "4.0 × faster")
	}
}

func TestOnlyAWholeRunOfOutagesIsPublished(t *testing.T) {
	for _, partial := range []string{"-systems loop", "-operations nothing", "-seeds 1,2", "-settle 5s"} {
		if _, err := parseOutages(strings.Fields(partial)); err != nil {
			t.Errorf("%s is refused without -report: %v", partial, err)
		}
		if _, err := parseOutages(strings.Fields("-report " + partial)); err == nil {
			t.Errorf("-report accepts %s", partial)
		}
	}
	if _, err := parseOutages([]string{"-report"}); err != nil {
		t.Error(err)
	}
}

func TestAMistakeInTheOptionsOfOutagesIsRefused(t *testing.T) {
	for _, wrong := range []string{"-systems loop,redis", "-operations ,", "-seeds 1,1,1", "-seeds x", "-parallel 0"} {
		if _, err := parseOutages(strings.Fields(wrong)); err == nil {
			t.Errorf("%s is accepted", wrong)
		}
	}
}
