package hold

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// TestScripts runs the stories in testdata. Each begins with "story" at the start of a sidecar whose port is closed.
// The arguments no-port and doubt set its Config, and looks prints each look. A look takes 10ms, and sees the port as
// it was at its beginning. Use -rewrite to update the outputs, and check the difference.
//
//	open, close, hang       the port has a listener, it has none, or a look fails after 500ms
//	serve METHOD…           applications serve only these methods from now on
//	older, declare          a worker is older than the sidecar; a handler declares the methods for all workers
//	list                    the workers list the methods for each of them
//	join                    the sidecar joins its cluster now, and not at its start
//	omit, stop              a complete list omits the instance; the node drains or stops
//	call TIMEOUT [all]      a multicall to the method m arrives, for one worker or for all
//	plain TIMEOUT           one without options arrives
//	fail                    a request has found no application, or has lost it
//	cancel NUMBER           the caller of a request waits no longer
//	confirm                 another part of the sidecar has found the port open
//	health                  print what operators and callers see
//	wait TIME               let time pass
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, td *datadriven.TestData) string {
			d := &driver{t: t, now: epoch, joinedAt: epoch, port: Closed, printsLooks: td.HasArg("looks")}
			d.m = New(epoch, Config{HasPort: !td.HasArg("no-port"), DoubtsPort: td.HasArg("doubt")}, d)
			d.follow(d.m.Step(d.now))
			for line := range strings.Lines(td.Input) {
				words := strings.Fields(line)
				d.do(words[0], words[1:])
			}
			if len(d.m.queue) > 0 {
				t.Errorf("%s: %d requests still wait at the end of the story", td.Pos, len(d.m.queue))
			}
			return d.log.String()
		})
	})
}

var epoch = time.Unix(1e9, 0)

type driver struct {
	t           *testing.T
	m           *Machine
	now         time.Time
	log         strings.Builder
	printsLooks bool

	port, seen Port
	lookEnds   time.Time
	deadlines  []time.Time // of the requests, by their number

	methods                                    []string
	joinedAt                                   time.Time
	isStopping, isOmitted, isOlder, isDeclared bool
	isListed                                   bool
}

func (d *driver) HasMethods() bool                  { return len(d.methods) > 0 }
func (d *driver) Serves(method string) bool         { return slices.Contains(d.methods, method) }
func (d *driver) IsStopping() bool                  { return d.isStopping }
func (d *driver) IsOmitted() bool                   { return d.isOmitted }
func (d *driver) JoinedAt() time.Time               { return d.joinedAt }
func (d *driver) HasOlderWorker(method string) bool { return d.isOlder && d.Serves(method) }
func (d *driver) IsDeclared(string) bool            { return d.isDeclared }
func (d *driver) IsListed(string) bool              { return d.isListed }

func (d *driver) do(verb string, words []string) {
	switch verb {
	case "open", "close", "hang":
		d.port = map[string]Port{"open": Open, "close": Closed, "hang": Unknown}[verb]
	case "serve":
		d.methods = words
		d.follow(d.m.Step(d.now))
	case "older":
		d.isOlder = true
	case "declare":
		d.isDeclared = true
	case "list":
		d.isListed = true
	case "join":
		d.joinedAt = d.now
	case "omit":
		d.isOmitted = true
	case "stop":
		d.isStopping = true
		d.follow(d.m.Step(d.now))
	case "call":
		d.call(d.duration(words[0]), Request{IsForAll: len(words) > 1, AwaitsClosedPort: true})
	case "plain":
		d.call(d.duration(words[0]), Request{IsForWorkers: true, IgnoresPort: true, AwaitsStart: true})
	case "fail":
		d.fail()
	case "cancel":
		d.follow(d.m.Cancel(d.now, protocol.CallID{Seq: uint64(words[0][0] - '0')}))
	case "confirm":
		d.m.Confirm()
	case "health":
		d.printHealth()
	case "wait":
		d.pass(d.duration(words[0]))
	default:
		d.t.Fatalf("unknown word %q", verb)
	}
}

func (d *driver) nextID(timeout time.Duration) protocol.CallID {
	d.deadlines = append(d.deadlines, d.now.Add(timeout))
	return protocol.CallID{Seq: uint64(len(d.deadlines))}
}

func (d *driver) call(timeout time.Duration, r Request) {
	r.ID, r.Method, r.Budget = d.nextID(timeout), "m", timeout
	if !d.m.Holds(d.now, r) {
		d.print("#%d is not held", r.ID.Seq)
		return
	}
	d.follow(d.m.Hold(d.now, r))
}

func (d *driver) fail() {
	id := d.nextID(time.Hour)
	if !d.m.NeedsLook() {
		d.print("#%d needs no look", id.Seq)
		return
	}
	d.follow(d.m.Explain(d.now, id))
}

func (d *driver) duration(word string) time.Duration {
	duration, err := time.ParseDuration(word)
	if err != nil {
		d.t.Fatal(err)
	}
	return duration
}

func (d *driver) pass(duration time.Duration) {
	const tick = 10 * time.Millisecond
	for range duration / tick {
		d.now = d.now.Add(tick)
		if d.now.Equal(d.lookEnds) {
			d.follow(d.m.Looked(d.now, d.seen))
		}
		if deadline.Due(d.now, d.m.Deadline()) {
			d.follow(d.m.Step(d.now))
		}
		for n, at := range d.deadlines {
			if d.now.Equal(at) {
				d.follow(d.m.Cancel(d.now, protocol.CallID{Seq: uint64(n + 1)}))
			}
		}
	}
}

func (d *driver) follow(outputs []Output) {
	verdicts := map[Verdict]string{Proceed: "proceeds", Excuse: "is excused", Expire: "expires"}
	reasons := map[Reason]string{ForApplication: "the application", ForWorkers: "workers", forLook: "a look"}
	for _, out := range outputs {
		switch out := out.(type) {
		case Look:
			d.look()
		case Release:
			d.print("#%d %s after %v for %s", out.ID.Seq, verdicts[out.Verdict], out.Waited, reasons[out.Reason])
		}
	}
}

func (d *driver) look() {
	if d.lookEnds.After(d.now) {
		d.t.Errorf("a look begins at %v, before the last one has ended", d.now.Sub(epoch))
	}
	d.seen = d.port
	d.lookEnds = d.now.Add(10 * time.Millisecond)
	if d.port == Unknown {
		d.lookEnds = d.now.Add(500 * time.Millisecond)
	}
	if d.printsLooks {
		d.print("look")
	}
}

func (d *driver) printHealth() {
	text := "healthy"
	switch h := d.m.Health(d.now); {
	case !h.DoubtedSince.IsZero():
		text = fmt.Sprint("the port is in doubt since ", h.DoubtedSince.Sub(epoch))
	case !h.AbsentSince.IsZero():
		text = fmt.Sprint("the application is absent since ", h.AbsentSince.Sub(epoch))
	}
	if d.m.ShowsClosed() {
		text += "; callers see a closed port"
	}
	d.print("%s", text)
}

func (d *driver) print(format string, args ...any) {
	fmt.Fprintf(&d.log, "%-9v%s\n", d.now.Sub(epoch), fmt.Sprintf(format, args...))
}
