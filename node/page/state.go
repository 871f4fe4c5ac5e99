package page

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/starlingmesh/starling/node/health"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// View is what the node knows. The page may change the messages.
type View struct {
	Cluster  string
	Status   *starlingv1.GetStatusResponse
	Findings []health.Finding
	Members  []*starlingv1.MemberEvidence // all, sorted by name
	Sources  []*starlingv1.SourceEvidence
	Faults   []*starlingv1.Fault
	// Unreached has pairs of node IDs: the first node cannot connect to the second, although it is alive.
	Unreached [][2]string
}

// state has the facts that the page shows, as JSON by key. A key that begins with "member/", "source/" or "call/" stands for one row. The
// values contain no ages, so that they stay the same until something happens. A state is never changed after it was described.
type state map[string]json.RawMessage

// add adds a fact. encoding/json replaces invalid UTF-8, so that one bad name does not hide the other members. It encodes the messages of
// the API by their field names, and times as seconds and nanos.
func (s state) add(key string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encode %s for the page: %w", key, err)
	}
	s[key] = text
	return nil
}

// summary describes the local node and the size of the cluster.
type summary struct {
	Cluster string `json:"cluster"`
	Name    string `json:"name"`
	Version string `json:"version"`
	Alive   uint32 `json:"alive"`
	Suspect uint32 `json:"suspect"`
	Asked   bool   `json:"asked"` // the members were asked, so the findings include their problems
}

// describe returns what a browser needs to know, without calls.
func describe(v *View, nodes map[string]*health.NodeSample, hasAsked bool) (state, error) {
	s := state{}
	facts := map[string]any{
		"node": summary{
			v.Cluster, v.Status.GetSelf().GetName(), v.Status.GetVersion(), v.Status.GetAlive(), v.Status.GetSuspect(), hasAsked,
		},
		"findings":  problems(v, nodes, time.Now()),
		"seeds":     seedsNote(v.Findings),
		"direct":    v.Status.GetViews().GetDirect(),
		"faults":    v.Faults,
		"unreached": v.Unreached,
		"verdicts":  explanations(),
	}
	for _, m := range v.Members {
		if m.GetMember().GetLinked() {
			m.Heard = nil // it changes with each ping
		}
		facts["member/"+m.GetMember().GetNodeId()] = m
	}
	for i, source := range v.Sources {
		if source.GetState() == "ok" {
			source.LastSuccess = nil // it changes with each refresh
		}
		facts[fmt.Sprintf("source/%03d", i)] = source
	}
	for id, n := range nodes {
		facts["stats/"+id] = n
	}
	for key, value := range facts {
		if err := s.add(key, value); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// explanations returns for each verdict what it means and what to do.
func explanations() map[string][2]string {
	all := map[string][2]string{}
	for _, v := range api.ExplainedVerdicts() {
		all[v.Verdict] = [2]string{v.Means, v.Do}
	}
	return all
}

// round keeps two digits, so that a time that hardly changes is not sent again.
func round(seconds float64) float64 {
	if seconds <= 0 {
		return 0
	}
	unit := math.Pow(10, math.Floor(math.Log10(seconds))-1)
	return math.Round(seconds/unit) * unit
}

// statistics returns what the members have replied, by node ID.
func statistics(view *health.View, members []*starlingv1.MemberEvidence, replies *starlingv1.MulticallResponse) map[string]*health.NodeSample {
	list := make([]*starlingv1.Member, 0, len(members))
	for _, m := range members {
		list = append(list, m.GetMember())
	}
	sample, nodes := view.Add(list, replies.GetVerdicts()), map[string]*health.NodeSample{}
	for i := range sample.Nodes {
		n := &sample.Nodes[i]
		n.RoundTrip = round(n.RoundTrip)
		nodes[n.ID] = n
	}
	return nodes
}

// event is one message to a browser.
type event struct {
	Now  int64                      `json:"now"`            // the clock of the node, in milliseconds since 1970
	All  bool                       `json:"all,omitempty"`  // the event has the whole state
	Last bool                       `json:"last,omitempty"` // the stream closes now, and the browser reconnects
	Set  map[string]json.RawMessage `json:"set,omitempty"`  // new and changed facts
	Drop []string                   `json:"drop,omitempty"` // keys of removed facts
}

// changes returns the event that leads from one state to another. If old is nil, it contains everything.
func changes(old, now state, isLast bool) ([]byte, error) {
	e := event{Now: time.Now().UnixMilli(), All: old == nil, Last: isLast, Set: map[string]json.RawMessage{}}
	for key, value := range now {
		if before, known := old[key]; !known || !bytes.Equal(before, value) {
			e.Set[key] = value
		}
	}
	for _, key := range slices.Sorted(maps.Keys(old)) {
		if _, known := now[key]; !known {
			e.Drop = append(e.Drop, key)
		}
	}
	text, err := json.Marshal(e)
	if err != nil {
		return nil, fmt.Errorf("encode an event for the page: %w", err)
	}
	return text, nil
}
