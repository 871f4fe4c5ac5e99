package health

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Sample is the state of the cluster at one time, as `starling top` prints it.
type Sample struct {
	Alive   int `json:"alive"`
	Suspect int `json:"suspect"`
	Down    int `json:"down"`
	Listed  int `json:"listed"` // nodes that discovery lists, if their number differs from that of the members; otherwise 0

	Started  float64        `json:"started_per_second"` // by the applications of all nodes
	Failed   float64        `json:"failed_per_second"`
	Versions map[string]int `json:"versions"` // the number of nodes by version

	Nodes []NodeSample `json:"nodes"`
}

// NodeSample is a row of the table.
type NodeSample struct {
	Name      string  `json:"name"`
	ID        string  `json:"node_id"`
	Status    string  `json:"status"` // of the member, or "draining"
	Replied   bool    `json:"replied"`
	RoundTrip float64 `json:"round_trip_seconds"`
	Version   string  `json:"version"`
	Open      int     `json:"open_requests"`
	Memory    uint64  `json:"memory_bytes"`
	*Rates            // nil until there are two replies of the same process

	Peers    []string `json:"peers,omitempty"` // the first digits of the IDs of the nodes that this one is connected to
	Problems []string `json:"problems"`
	Severity int      // of the worst problem: Healthy, Notice, Warning or Critical

	Disconnected string `json:"disconnected,omitempty"` // see Stats

	Causes map[string]Finding `json:"-"` // see Stats
}

// Remarks returns the problems and the note about disconnected applications, for people to read.
func (n *NodeSample) Remarks() []string {
	if n.Disconnected == "" {
		return n.Problems
	}
	return append([]string{n.Disconnected}, n.Problems...)
}

// Rates are the differences between the last two replies of a sidecar, per second.
type Rates struct {
	Started float64 `json:"started_per_second"`
	Failed  float64 `json:"failed_per_second"`
	Served  float64 `json:"served_per_second"`
	Errors  float64 `json:"errors_per_second"`
	Handler float64 `json:"handler_seconds"` // mean duration of the handlers that finished
}

// The severities of problems.
const (
	Healthy  = iota
	Notice   // for example an older version
	Warning  // the node works, but something is wrong
	Critical // the node does not reply
)

// A View computes samples. It keeps the previous replies of the sidecars, because rates are differences.
type View struct{ before map[string]Stats }

// Add returns the sample for the members and their replies to Method.
func (v *View) Add(members []*starlingv1.Member, replies []*starlingv1.NodeVerdict) *Sample {
	reply, present := map[string]*starlingv1.NodeVerdict{}, map[string]bool{}
	for _, r := range replies {
		reply[r.GetNodeId()] = r
	}
	for _, m := range members {
		present[m.GetName()] = present[m.GetName()] || isAlive(m)
	}
	s, now := &Sample{Versions: map[string]int{}, Nodes: []NodeSample{}}, map[string]Stats{}
	for _, m := range members {
		if !isAlive(m) && (m.GetStatus() != "down" || present[m.GetName()]) { // it left, or has restarted with another ID
			continue
		}
		n := NodeSample{Name: m.GetName(), ID: m.GetNodeId(), Status: m.GetStatus(), Problems: []string{}}
		if stats, ok := n.read(reply[n.ID]); ok {
			now[n.ID] = stats
			if before, known := v.before[n.ID]; known {
				n.Rates = rates(before, stats, m.GetSelf())
			}
		}
		s.Nodes = append(s.Nodes, n)
	}
	v.before = now
	s.findSlow("slow to reply", func(n *NodeSample) float64 { return n.RoundTrip })
	s.findSlow("slow handlers", func(n *NodeSample) float64 {
		if n.Rates == nil {
			return 0
		}
		return n.Handler
	})
	for i := range s.Nodes {
		s.count(&s.Nodes[i])
	}
	return s
}

func isAlive(m *starlingv1.Member) bool {
	return m.GetStatus() == "alive" || m.GetStatus() == "suspect"
}

// read sets the fields that follow from the reply. ok is false if the reply has no statistics; then the only problem is the reason.
func (n *NodeSample) read(r *starlingv1.NodeVerdict) (s Stats, ok bool) {
	switch {
	case r == nil && n.Status == "down":
		n.fail(Critical, "no longer called, because it has been down for more than a minute")
	case r == nil:
		n.fail(Notice, "joined just now")
	case r.GetVerdict() == "rejected":
		n.drains(r.GetReason())
	case r.GetVerdict() != "replied":
		n.fail(Critical, fmt.Sprintf("no reply (%s): %s", r.GetVerdict(), r.GetReason()))
	case json.Unmarshal(r.GetPayload().GetData(), &s) != nil:
		n.fail(Warning, "replied with statistics that this version cannot read")
	default:
		n.Replied, n.RoundTrip = true, r.GetElapsedSeconds()
		n.Version, n.Open, n.Memory, n.Peers = s.Version, s.Open, s.Memory, s.Peers
		n.Causes = s.Causes
		if s.Draining && n.Status == "alive" {
			effect := "rejects new calls"
			if s.Terminating {
				effect = "is terminating, and still accepts calls"
			}
			n.drains(effect)
		}
		n.Disconnected = s.Disconnected
		for _, p := range s.Problems {
			n.fail(Warning, p)
		}
		return s, true
	}
	return s, false
}

func (n *NodeSample) drains(effect string) {
	n.Status = "draining"
	n.fail(Notice, effect)
	if n.Causes == nil {
		n.Causes = map[string]Finding{}
	}
	n.Causes[effect] = Finding{Cause: CauseDrained}
}

func (n *NodeSample) fail(severity int, problem string) {
	n.Severity = max(n.Severity, severity)
	n.Problems = append(n.Problems, problem)
}

// rates returns nil if the process has restarted in between.
func rates(before, now Stats, self bool) *Rates {
	seconds := now.Uptime - before.Uptime
	if seconds <= 0 || now.Started < before.Started || now.Served < before.Served {
		return nil
	}
	if self && now.Started > before.Started {
		now.Started-- // the call that requested the statistics
	}
	r := &Rates{
		Started: float64(now.Started-before.Started) / seconds, Failed: float64(now.Failed-min(before.Failed, now.Failed)) / seconds,
		Served: float64(now.Served-before.Served) / seconds, Errors: float64(now.Errors-min(before.Errors, now.Errors)) / seconds,
	}
	if now.Handled > before.Handled {
		r.Handler = (now.Handling - before.Handling) / float64(now.Handled-before.Handled)
	}
	return r
}

// findSlow adds a problem to the nodes whose duration is high, also in comparison with the other nodes.
func (s *Sample) findSlow(problem string, duration func(*NodeSample) float64) {
	const high, factor = 0.05, 5
	var all []float64
	for i := range s.Nodes {
		if d := duration(&s.Nodes[i]); d > 0 {
			all = append(all, d)
		}
	}
	if len(all) == 0 {
		return
	}
	slices.Sort(all)
	median := all[(len(all)-1)/2]
	for i := range s.Nodes {
		if d := duration(&s.Nodes[i]); d > high && d > factor*median {
			s.Nodes[i].fail(Warning, problem)
		}
	}
}

// count adds a node to the summary.
func (s *Sample) count(n *NodeSample) {
	switch n.Status {
	case "down":
		s.Down++
	case "suspect":
		s.Suspect++
		n.Severity = max(n.Severity, Warning)
	default:
		s.Alive++
	}
	if n.Replied {
		s.Versions[n.Version]++
	}
	if n.Rates != nil {
		s.Started += n.Started
		s.Failed += n.Failed
		if n.failures() > 0 {
			n.Severity = max(n.Severity, Warning)
		}
	}
}

func (n *NodeSample) failures() float64 {
	if n.Rates == nil {
		return 0
	}
	return n.Failed + n.Errors
}

func (n *NodeSample) calls() float64 {
	if n.Rates == nil {
		return 0
	}
	return n.Started + n.Served
}

// An Order sorts the nodes. In the terminal, the first letter of its name selects it.
type Order struct {
	Name    string
	compare func(a, b *NodeSample) int
}

// Orders has all orders. The first one is the default.
var Orders = []Order{
	{"trouble", func(a, b *NodeSample) int {
		return cmp.Or(cmp.Compare(b.Severity, a.Severity), cmp.Compare(b.failures(), a.failures()),
			cmp.Compare(b.Disconnected, a.Disconnected))
	}},
	{"name", func(*NodeSample, *NodeSample) int { return 0 }},
	{"rtt", func(a, b *NodeSample) int { return cmp.Compare(b.RoundTrip, a.RoundTrip) }},
	{"calls", func(a, b *NodeSample) int { return cmp.Compare(b.calls(), a.calls()) }},
	{"failures", func(a, b *NodeSample) int { return cmp.Compare(b.failures(), a.failures()) }},
	{"open", func(a, b *NodeSample) int { return cmp.Compare(b.Open, a.Open) }},
	{"memory", func(a, b *NodeSample) int { return cmp.Compare(b.Memory, a.Memory) }},
}

// Sort sorts the nodes. Nodes that are equal in this order are sorted by name.
func (s *Sample) Sort(o Order) {
	slices.SortFunc(s.Nodes, func(a, b NodeSample) int {
		return cmp.Or(o.compare(&a, &b), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
}
