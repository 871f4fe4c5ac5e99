// Package report has the types of the reports that the test application sends to the tests over HTTP. The application sends them
// while it runs, because its pod and the logs may be deleted before the tests read them.
package report

import "time"

// HTTP paths of the reports.
const (
	RanPath   = "/ran"   // sent before a handler returns
	AskedPath = "/asked" // sent after a call
	SeenPath  = "/seen"  // sent at regular intervals
)

// A Ran reports one run of a handler.
type Ran struct {
	Call string // name of the call, selected by the caller
	Node string // node ID
	Name string
}

// An Asked reports the result of one call.
type Asked struct {
	Call     string
	Kind     string // "multicall", "abcast", or "farewell" for a multicall by an application that is stopping
	Err      string // the error if the call failed as a whole
	At       time.Time
	Verdicts []Verdict
	Extra    []Verdict // nodes that joined during the call and were not in its member list
}

// A Verdict is the result for one node.
type Verdict struct {
	Node, Name, Verdict, Executed, Stage, Reason string
}

// A Seen reports the members and links that a node sees.
type Seen struct {
	Node, Name string
	Alive      []string // node IDs
	Linked     []string // node IDs
	Gone       bool     // the node is stopping and sends no more reports
}
