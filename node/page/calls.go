package page

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/rpc"
)

const (
	// callsMax is the maximum number of calls of each group that the page shows: calls that succeeded, and calls that
	// failed. So thousands of successful calls do not hide the one that failed.
	callsMax = 50
	// A share of the calls (see call.share) can add budgetCalls to the list within budgetTime. More would disappear
	// before a person reads them.
	budgetCalls = 10
	budgetTime  = 2500 * time.Millisecond
	// callBytes limits the memory for all calls, also those that are in progress.
	callBytes = 2 << 20
	// resultSize is the memory for a result without its texts.
	resultSize = 128
)

// Recorder keeps the most recent calls of the local applications while the page is open.
type Recorder struct {
	on atomic.Bool

	mu      sync.Mutex       // guards the rest
	running map[uint64]*call // by Step.Ref
	ended   [2][]*call       // those that succeeded and those that failed, the oldest first
	bytes   int              // of all calls
	skipped unlisted
}

// unlisted counts the calls that exceeded a budget, or had to make room for others.
type unlisted struct {
	Calls  int `json:"calls"`
	Failed int `json:"failed"`
}

// call is a call and its results.
type call struct {
	Method       string   `json:"method"`
	Kind         string   `json:"kind"`
	ID           string   `json:"id,omitempty"`
	Broadcast    bool     `json:"broadcast,omitempty"` // it has neither targets nor results
	Trace        string   `json:"trace,omitempty"`     // the trace ID, if there is one
	Start        int64    `json:"start"`               // in milliseconds since 1970
	Millis       float64  `json:"ms"`
	Targets      int      `json:"targets"`
	Count        int      `json:"count,omitempty"` // the number of messages of a batch
	Error        string   `json:"error,omitempty"`
	Outcome      string   `json:"outcome,omitempty"`  // empty for a call to one node
	Problem      string   `json:"problem,omitempty"`  // why the outcome is not `all`
	LeftOut      []string `json:"left_out,omitempty"` // the first of the instances without a result
	LeftOutCount int      `json:"left_out_count,omitempty"`
	IsCanceled   bool     `json:"canceled,omitempty"`
	Failed       bool     `json:"failed,omitempty"`
	IsEnough     bool     `json:"enough,omitempty"` // it has the replies that min_replies demands
	Retries      int      `json:"retries,omitempty"`
	Results      []result `json:"results,omitempty"`

	retryID    uint64 // see retryIDOf
	minReplies int
	expect     int
	incomplete string // why instances may have no result

	key     string
	end     time.Time
	bytes   int
	encoded json.RawMessage // set when a browser needs it
}

// result is the result of one node, or of one of its workers. A verdict that is missing is `replied`,
// with `executed: yes`.
type result struct {
	Name     string  `json:"name"`
	Worker   string  `json:"worker,omitempty"` // the application's name
	PID      uint32  `json:"pid,omitempty"`
	Stage    string  `json:"stage,omitempty"`
	Verdict  string  `json:"verdict,omitempty"`
	Executed string  `json:"executed,omitempty"`
	Millis   float64 `json:"ms"`
	Reason   string  `json:"reason,omitempty"`
	Code     string  `json:"code,omitempty"` // of the handler's error
	Excused  bool    `json:"excused,omitempty"`
	Extra    bool    `json:"extra,omitempty"` // the node joined during the call
}

func (r *Recorder) start() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running = map[uint64]*call{}
	r.on.Store(true)
}

// stop removes all calls.
func (r *Recorder) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.on.Store(false)
	r.running, r.ended, r.bytes, r.skipped = nil, [2][]*call{}, 0, unlisted{}
}

// Active reports whether the page is open. It is a method of rpc.Observer.
func (r *Recorder) Active() bool { return r.on.Load() }

// Observe records a step of a call.
func (r *Recorder) Observe(s *rpc.Step) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.on.Load() {
		return
	}
	isFirst := s.Type == rpc.CallRequested || s.Type == rpc.CallRefused
	if isFirst && !strings.HasPrefix(s.Method, "starling.") { // the page itself pings all members
		c := newCall(s)
		r.running[s.Ref] = c
		r.grow(c, resultSize+len(c.Method))
	}
	c := r.running[s.Ref]
	if c == nil || s.Ref == 0 {
		return
	}
	switch s.Type {
	case rpc.CallStarted:
		c.ID, c.Trace, c.Targets = strings.Clone(s.CallID()), strings.Clone(rpc.TraceID(s.Meta)), s.Targets
	case rpc.CallResult:
		one := result{
			Name: s.Name, Worker: s.Application, PID: s.PID, Millis: millis(s.Elapsed), Reason: s.Reason, Code: s.Code,
			Excused: s.IsExcused, Extra: s.IsExtra,
		}
		if one.Name == "" {
			one.Name = s.Node.Short()
		}
		if s.Verdict != "replied" {
			one.Verdict, one.Executed, one.Stage = s.Verdict, s.Executed, s.Stage
		}
		c.Results = append(c.Results, one)
		r.grow(c, resultSize+len(s.Application)+len(s.Reason)+len(s.Code))
	case rpc.CallEnded, rpc.CallRefused:
		r.finish(c, s)
	default:
	}
}

// finish records the last step of a call.
func (r *Recorder) finish(c *call, s *rpc.Step) {
	c.end, c.Error, c.IsCanceled = time.Now(), s.Reason, s.IsCanceled
	if s.Type == rpc.CallRefused {
		c.Error = "refused: " + s.Reason
	}
	c.Millis = millis(c.end.Sub(s.Start))
	c.Broadcast = c.Kind == "abcast" && c.ID == "" && s.Reason == "" // only CallStarted sets the ID
	c.Outcome, c.Problem, c.incomplete = s.Outcome, s.Problem, s.Incomplete
	c.LeftOut, c.LeftOutCount = s.LeftOut, s.LeftOutCount
	if earlier := r.takeRetriedBy(c); earlier != nil {
		c.continueFrom(earlier, s)
	} else if s.Retry.IsPartial { // alone, its results could make a failed call look like a success
		delete(r.running, s.Ref)
		r.bytes -= c.bytes
		return
	}
	c.judge()
	r.grow(c, len(c.Problem)+len(c.Error)+len(c.LeftOut)*resultSize)
	if r.running[s.Ref] != nil { // otherwise it has exceeded the memory limit
		delete(r.running, s.Ref)
		r.keep(c)
	}
}

func newCall(s *rpc.Step) *call {
	return &call{
		Method: strings.Clone(s.Method), Kind: s.Kind, Count: s.Count, Start: s.Start.UnixMilli(), retryID: retryIDOf(s),
		minReplies: s.MinReplies, expect: s.Expect, key: "call/" + strconv.FormatUint(s.Ref, 10),
	}
}

// millis returns a duration in milliseconds with two decimals.
func millis(d time.Duration) float64 { return math.Round(d.Seconds()*1e5) / 100 }

// share names the calls that have a budget in common with this one: the failures of one method, or all successes.
func (c *call) share() string {
	if c.Failed {
		return c.Method
	}
	return ""
}

// keep adds a call that has ended to those that the page shows.
func (r *Recorder) keep(c *call) {
	group := &r.ended[0]
	if c.Failed {
		group = &r.ended[1]
	}
	spent := 0
	for _, other := range *group {
		if other.share() == c.share() && c.end.Sub(other.end) < budgetTime {
			spent++
		}
	}
	if spent >= budgetCalls && c.Retries == 0 { // a retry has the row of its first attempt
		r.skip(c)
		return
	}
	if *group = append(*group, c); len(*group) > callsMax {
		r.drop(group)
	}
}

// drop removes the oldest call of a group's largest share, so that one method's failures do not displace the others.
func (r *Recorder) drop(group *[]*call) {
	sizes, largest := make(map[string]int, callsMax+1), 0
	for _, c := range *group {
		sizes[c.share()]++
		largest = max(largest, sizes[c.share()])
	}
	i := slices.IndexFunc(*group, func(c *call) bool { return sizes[c.share()] == largest })
	r.skip((*group)[i])
	*group = slices.Delete(*group, i, i+1)
}

// skip counts a call that the page does not show, and releases its memory.
func (r *Recorder) skip(c *call) {
	r.bytes -= c.bytes
	r.skipped.Calls++
	if c.Failed {
		r.skipped.Failed++
	}
}

// grow counts memory for a call. If there is too much, the oldest calls are removed, or else the call itself.
func (r *Recorder) grow(c *call, bytes int) {
	c.bytes += bytes
	r.bytes += bytes
	for r.bytes > callBytes {
		switch {
		case len(r.ended[0]) > 0:
			r.drop(&r.ended[0])
		case len(r.ended[1]) > 0:
			r.drop(&r.ended[1])
		default:
			maps.DeleteFunc(r.running, func(_ uint64, running *call) bool { return running == c })
			r.skip(c)
			return
		}
	}
}

// describe adds the calls to a state. It encodes them without the lock, for which the calls of the node would wait.
func (r *Recorder) describe(s state) error {
	r.mu.Lock()
	ended, skipped := slices.Concat(r.ended[0], r.ended[1]), r.skipped
	r.mu.Unlock()
	for _, c := range ended {
		if c.encoded == nil {
			if err := s.add(c.key, c); err != nil {
				return err
			}
			c.encoded = s[c.key]
		}
		s[c.key] = c.encoded
	}
	return s.add("skipped", skipped)
}
