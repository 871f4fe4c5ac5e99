package sim_test

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/internal/sim"
	"github.com/starlingmesh/starling/overlay/internal/sim/faults"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// defaultSeeds is enough for each fault and each message to occur.
const defaultSeeds = 240

var (
	seedsFlag  = flag.Uint64("seeds", defaultSeeds, "number of seeds; at most 6 with -short")
	fromFlag   = flag.Uint64("from", 1, "the first seed")
	nodesFlag  = flag.Int("nodes", 0, "number of nodes; 0: random")
	onlyFlag   = flag.String("only", "", "with -seed: the numbers of the faults that happen, with commas, or none")
	safetyFlag = flag.Bool("safety", false, "with -seed: the faults do not end")
	onceFlag   = flag.Bool("once", false, "simulate each seed only once, with its recovery")
	reportFlag = flag.String("report", "", "write the report to this file")
	countsFlag = flag.String("counts", "", "add the numbers to those in this file, for a report about several runs")
)

// swarm has the results of many simulations.
type swarm struct {
	mu     sync.Mutex // guards the rest
	counts counts
	short  []string // commands of the simulations with less than 120 s
}

// counts are the numbers that -counts keeps.
type counts struct {
	Total sim.Report
	Rich  int // number of simulations with at least five kinds of faults
	Steps int
	Sizes []int // the number of nodes of each simulation
}

// load reads the file of -counts.
func (s *swarm) load(t *testing.T) {
	t.Helper()
	data, err := os.ReadFile(*countsFlag)
	if *countsFlag == "" || errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err == nil {
		err = json.Unmarshal(data, &s.counts)
	}
	if err != nil {
		t.Fatalf("the file %s cannot be read: %v", *countsFlag, err)
	}
}

// save writes the files of -counts and -report.
func (s *swarm) save(t *testing.T, text string) {
	t.Helper()
	data, err := json.Marshal(s.counts)
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{*reportFlag: []byte(text), *countsFlag: data} {
		if name == "" || t.Failed() {
			continue
		}
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Error(err)
		}
	}
}

// TestSwarm simulates random clusters with random faults, each twice. In one simulation, the faults last until the end, and
// all invariants are checked (safety). In the other, the faults end, and the nodes must recover (liveness). Both must be equal
// until then. With -seed, the test runs only one simulation, and with -v it prints the events.
func TestSwarm(t *testing.T) {
	if sim.HasRace {
		t.Skip("each simulation has only one goroutine, so the race detector finds nothing")
	}
	if *sim.SeedFlag != 0 {
		runOne(t)
		return
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	n := *seedsFlag
	if testing.Short() {
		n = min(n, 3)
	}
	s := &swarm{counts: counts{Total: sim.NewReport()}}
	s.load(t)
	s.runAll(t, n)
	for why := range s.counts.Total.Ignored {
		if (protocol.Ignored{Why: why}).IsViolation() {
			t.Errorf("a correct node sent a message that was ignored because of %s", why)
		}
	}
	text := s.String()
	fmt.Print(text)
	s.save(t, text)
	sim.AttackAll(t, &s.counts.Total)
	for _, command := range s.short {
		t.Errorf("%s\nthe simulation was shorter than 120 s", command)
	}
	if n = uint64(len(s.counts.Sizes)); s.counts.Rich < int(n/2) {
		t.Errorf("only %d of %d simulations have five kinds of faults", s.counts.Rich, n)
	}
	if n >= defaultSeeds {
		s.mustHaveAll(t)
	}
}

// String returns the report. It is always the same for the same seeds.
func (s *swarm) String() string {
	c := &s.counts
	slices.Sort(c.Sizes)
	var b strings.Builder
	twice := ", each with and without a recovery"
	if *onceFlag {
		twice = ""
	}
	fmt.Fprintf(&b, "%d random clusters%s; %d of them with at least five kinds of faults; %d steps\n", len(c.Sizes), twice, c.Rich, c.Steps)
	if len(c.Sizes) > 0 {
		fmt.Fprintf(&b, "number of nodes: median %d, 90th percentile %d, maximum %d\n", c.Sizes[len(c.Sizes)/2], c.Sizes[len(c.Sizes)*9/10], c.Sizes[len(c.Sizes)-1])
	}
	b.WriteString(c.Total.String())
	return b.String()
}

// runOne runs the simulation that the flags select.
func runOne(t *testing.T) {
	t.Helper()
	only, err := faults.ParseOnly(*onlyFlag)
	if err != nil {
		t.Fatal(err)
	}
	var log func(string)
	if testing.Verbose() {
		log = func(line string) { fmt.Println(line) }
	}
	w := faults.New(faults.Plan{Seed: *sim.SeedFlag, Nodes: *nodesFlag, Only: only, Safety: *safetyFlag}).Run(log)
	fmt.Printf("%d steps, hash %016x\n%s", w.Steps(), w.Hash(), w.Report.String())
	if w.Failed() != "" {
		t.Fatal(w.Failed())
	}
}

// runAll runs n seeds in two goroutines.
func (s *swarm) runAll(t *testing.T, n uint64) {
	t.Helper()
	var next atomic.Uint64
	var wg sync.WaitGroup
	next.Store(*fromFlag - 1)
	for range 2 {
		wg.Go(func() {
			for seed := next.Add(1); seed < *fromFlag+n; seed = next.Add(1) {
				s.run(t, faults.Plan{Seed: seed, Nodes: *nodesFlag})
			}
		})
	}
	wg.Wait()
}

// run runs the simulations of a seed.
func (s *swarm) run(t *testing.T, p faults.Plan) {
	t.Helper()
	live, liveWorld := s.runPlan(t, p)
	if live == nil || *onceFlag {
		return
	}
	p.Safety = true
	safe, _ := s.runPlan(t, p)
	if safe == nil {
		return
	}
	p.Safety = false
	isSame := live.Midway == safe.Midway
	if p.Seed%20 == 0 { // compare the recovery too
		again := faults.New(p).Run(nil)
		isSame = isSame && again.Hash() == liveWorld.Hash()
	}
	if !isSame {
		t.Errorf("%s\ntwo simulations of the same seed were different", command(p))
	}
}

// runPlan runs a simulation. If it fails, runPlan prints the command that repeats it, and that of a smaller one with the same
// failure. Then it returns nil.
func (s *swarm) runPlan(t *testing.T, p faults.Plan) (*faults.Schedule, *sim.World) {
	t.Helper()
	schedule := faults.New(p)
	w := schedule.Run(nil)
	if w.Failed() == "" {
		s.add(schedule, w)
		return schedule, w
	}
	code := invariant(w.Failed())
	small := faults.Shrink(p, schedule.Nodes, 150, func(q faults.Plan) (bool, []int) {
		z := faults.New(q)
		return invariant(z.Run(nil).Failed()) == code, z.Happened
	})
	t.Errorf("%s\n%.2000s\na smaller simulation that also violates %s: %s", command(p), w.Failed(), code, command(small))
	return nil, nil
}

// invariant returns the code of the violated invariant, or the first word of another failure.
func invariant(failure string) string {
	_, why, _ := strings.Cut(failure, ": ") // after the time
	for word := range strings.FieldsSeq(why) {
		if len(word) <= 4 && strings.HasSuffix(word, ":") {
			return strings.TrimSuffix(word, ":")
		}
	}
	first, _, _ := strings.Cut(why, " ")
	return first
}

// command returns the command that runs a plan.
func command(p faults.Plan) string {
	return "go test ./overlay/internal/sim -run TestSwarm -v " + p.String()
}

// add adds the numbers of a simulation.
func (s *swarm) add(schedule *faults.Schedule, w *sim.World) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.Now() < 120*time.Second {
		s.short = append(s.short, command(schedule.Plan))
	}
	s.counts.Steps += w.Steps()
	s.counts.Total.Add(&w.Report)
	if schedule.Safety {
		return
	}
	s.counts.Sizes = append(s.counts.Sizes, schedule.Nodes)
	if len(schedule.Kinds) >= 5 {
		s.counts.Rich++
	}
}

// impossible are the reasons for ignoring a message that do not occur in simulations, and why.
var impossible = map[string]string{
	"broadcast_control_not_neighbor": "the core checks this before, and reports broadcast_from_non_neighbor",
	"record_without_node_id":         "the decoder refuses the message",
	"unexpected_message_type":        "the core passes no other messages",
	"own_beacon_not_broadcast":       "beacons have no size, and there is no limit for them",
	"own_records_not_broadcast":      "a node sends only small messages of records",
	"own_state_not_broadcast":        "the applications write only a few small entries",
	"sync_hashes_invalid_length":     "the decoder refuses the message",
	"record_too_many_reports":        "the decoder refuses the message",
	"unexpected_node":                "the runtime ends the dial before, with other_node",
	"unknown_refuse_reason":          "the decoder refuses the message",
	"unexpected_call_message":        "the core passes no other messages",
}

// mustHaveAll checks that each fault, message and reason for ignoring a message has occurred.
func (s *swarm) mustHaveAll(t *testing.T) {
	t.Helper()
	for _, name := range faults.Names() {
		if s.counts.Total.Faults[name] == 0 {
			t.Errorf("the fault %q never happened", name)
		}
	}
	for _, name := range wire.Types() {
		if s.counts.Total.Messages[name] == 0 {
			t.Errorf("the message %s was never sent", name)
		}
	}
	all := sim.IgnoredReasons(t)
	for _, why := range all {
		if s.counts.Total.Ignored[why] == 0 && impossible[why] == "" {
			t.Errorf("no message was ignored because of %s", why)
		}
	}
	for _, why := range slices.Sorted(maps.Keys(s.counts.Total.Ignored)) {
		if !slices.Contains(all, why) {
			t.Errorf("a message was ignored because of %s, which is not in the source code", why)
		}
		if impossible[why] != "" {
			t.Errorf("a message was ignored because of %s, which should be impossible: %s", why, impossible[why])
		}
	}
	for why := range impossible {
		if !slices.Contains(all, why) {
			t.Errorf("the reason %s does not exist any more", why)
		}
	}
}

func TestSeedsWithRareEventsPass(t *testing.T) {
	quick.SkipHeavy(t)
	for event, seed := range map[string]uint64{
		"a suspected process keeps its name from a newer one": 1798582642,
		"a suspected process takes its name back":             1798583928,
		"an inquiry waits for the probe of a name":            1798583499,
		"a gap precedes the first delivery of a stream":       1798583838,
		"a strained node loses most of its links":             1798583941,
	} {
		if failure := faults.New(faults.Plan{Seed: seed}).Run(nil).Failed(); failure != "" {
			t.Errorf("%s: %s", event, failure)
		}
	}
}
