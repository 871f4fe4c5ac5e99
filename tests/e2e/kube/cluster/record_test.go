package cluster

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/tests/e2e/kube/cluster/report"
	"github.com/starlingmesh/starling/tests/e2e/kube/nodes"
)

// A record has the reports of the applications: all runs of handlers, all calls with their results, and the links between the
// nodes.
type record struct {
	t   *testing.T
	url string

	mu    sync.Mutex                // guards the fields below
	ran   map[string]map[string]int // number of runs by call and node ID
	asked []report.Asked
	seen  map[string]sight // by node ID

	apartSince time.Time     // zero while the links connect all nodes
	apart      time.Duration // the longest time in which they did not
}

type sight struct {
	report.Seen

	at time.Time
}

// sightMost is the maximum age of a report about links. Older reports are ignored, because the node may have ended.
const sightMost = 3 * time.Second

// newRecord starts an HTTP server that receives the reports until the test ends.
func newRecord(t *testing.T) *record {
	t.Helper()
	r := &record{t: t, ran: map[string]map[string]int{}, seen: map[string]sight{}}
	l, err := net.Listen("tcp", nodes.Address+":0")
	if err != nil {
		t.Fatal(err)
	}
	r.url = "http://" + l.Addr().String()
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+report.RanPath, hear(r.addRan))
	mux.HandleFunc("POST "+report.AskedPath, hear(r.addAsked))
	mux.HandleFunc("POST "+report.SeenPath, hear(r.addSeen))
	server := &http.Server{Handler: mux}
	go func() { _ = server.Serve(l) }() // runs until Close
	t.Cleanup(func() { _ = server.Close() })
	return r
}

func hear[T any](add func(T)) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		var what T
		if err := json.NewDecoder(req.Body).Decode(&what); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		add(what)
	}
}

func (r *record) addRan(what report.Ran) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ran[what.Call] == nil {
		r.ran[what.Call] = map[string]int{}
	}
	r.ran[what.Call][what.Node]++
}

func (r *record) addAsked(what report.Asked) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked = append(r.asked, what)
}

func (r *record) addSeen(what report.Seen) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if what.Gone {
		delete(r.seen, what.Node)
	} else {
		r.seen[what.Node] = sight{what, now}
	}
	switch one := r.isOne(now); {
	case one:
		r.apartSince = time.Time{}
	case r.apartSince.IsZero():
		r.apartSince = now
	default:
		r.apart = max(r.apart, now.Sub(r.apartSince))
	}
}

// isOne reports whether the links connect all nodes with a recent report. A node without links is ignored, because it is still
// joining.
func (r *record) isOne(now time.Time) bool {
	links := map[string][]string{}
	for id, s := range r.seen {
		if now.Sub(s.at) > sightMost || len(s.Linked) == 0 {
			continue
		}
		links[id] = nil
	}
	for id := range links {
		for _, other := range r.seen[id].Linked {
			if _, there := links[other]; there {
				links[id] = append(links[id], other)
				links[other] = append(links[other], id)
			}
		}
	}
	reached := map[string]bool{}
	var walk func(string)
	walk = func(id string) {
		if !reached[id] {
			reached[id] = true
			for _, other := range links[id] {
				walk(other)
			}
		}
	}
	for id := range links {
		walk(id)
		break
	}
	return len(reached) == len(links)
}

// forgetApart resets the times in which the links did not connect all nodes.
func (r *record) forgetApart() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.apart, r.apartSince = 0, time.Time{}
}

// hasRun returns an error unless a handler has run for this call.
func (r *record) hasRun(call string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.ran[call]) == 0 {
		return fmt.Errorf("%s has not run", call)
	}
	return nil
}

// calls returns the calls that have been reported.
func (r *record) calls() []report.Asked {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.asked)
}

// wantGood waits until the latest multicall and the latest abcast that started after wantGood have replies from all these pods.
// Other nodes in the results must be down or must have left.
func (r *record) wantGood(w *world, what string, pods []string) {
	r.t.Helper()
	from := time.Now()
	w.await(what, func() error {
		good := map[string]bool{}
		var last error
		for _, a := range r.calls() {
			if a.At.Before(from) {
				continue
			}
			err := wantAnswered(a, pods)
			good[a.Kind] = err == nil
			last = err
		}
		if good["multicall"] && good["abcast"] {
			return nil
		}
		return fmt.Errorf("the last call: %w", last)
	})
}

func wantAnswered(a report.Asked, pods []string) error {
	rows := map[string]string{}
	for _, v := range a.Verdicts {
		if gone := v.Verdict == "down" || v.Verdict == "left"; !gone || slices.Contains(pods, v.Name) {
			rows[v.Name] = v.Verdict + " " + v.Reason
		}
		if good(v) {
			rows[v.Name] = "answered"
		}
	}
	return wantAll(rows, "answered", pods)
}

// good reports whether a verdict is a success.
func good(v report.Verdict) bool { return v.Verdict == "replied" || v.Verdict == "delivered" }

// judge checks the guarantees for all recorded calls. There must be one verdict for each node, and a reason for each failure. The
// handler must have run exactly once if the node replied, and not at all if the verdict is that it did not run. A node must not
// lose a request that it has accepted; only calls with a verdict in faulty can. judge also logs the number of each verdict.
func (r *record) judge(faulty ...string) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	counts, kinds, wrong := map[string]int{}, map[string]int{}, 0
	complain := func(a report.Asked, v report.Verdict, what string) {
		if wrong++; wrong <= 20 {
			r.t.Errorf("%s: %s: %+v", a.Call, what, v)
		}
	}
	for _, a := range r.asked {
		kinds[a.Kind]++
		if a.Err != "" {
			complain(a, report.Verdict{}, "could not be made: "+a.Err)
		}
		told := map[string]bool{}
		for _, v := range slices.Concat(a.Verdicts, a.Extra) {
			runs := r.ran[a.Call][v.Node]
			reason, _, _ := strings.Cut(v.Reason, " by ") // without the names of the reporting nodes
			counts[fmt.Sprintf("%-13s executed %-5s %-8s %s", v.Verdict, v.Executed, v.Stage, reason)]++
			switch {
			case told[v.Node] && v.Node != "":
				complain(a, v, "a second verdict")
			case runs > 1:
				complain(a, v, fmt.Sprintf("it ran %d times", runs))
			case v.Executed == "no" && runs > 0:
				complain(a, v, "it is said not to have run, and did")
			case good(v) && runs != 1:
				complain(a, v, "it replied without having run")
			case !good(v) && v.Reason == "":
				complain(a, v, "nobody says why")
			case !good(v) && v.Executed != "no" && !slices.Contains(faulty, v.Verdict) && (v.Stage == "received" || v.Stage == "started" || v.Stage == "finished"):
				complain(a, v, "it was accepted, and lost")
			}
			told[v.Node] = true
		}
		for node := range r.ran[a.Call] {
			if !told[node] { // the node joined during the call
				counts["ran without having been asked"]++
			}
		}
	}
	r.t.Logf("%d multicalls, %d abcasts and %d farewells:", kinds["multicall"], kinds["abcast"], kinds["farewell"])
	for _, line := range slices.Sorted(maps.Keys(counts)) {
		r.t.Logf("%7d × %s", counts[line], line)
	}
	r.t.Logf("longest time in which the links seen were not one component: %v", r.apart.Round(time.Millisecond))
	if wrong > 0 {
		r.t.Errorf("%d results violate a guarantee", wrong)
	}
}
