package discovery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
)

// A Strategy queries one source of addresses.
//
// Run reports to sink what the source contains, until ctx ends. When Run returns, nothing that it started is still running.
// If Run returns before ctx ends, with or without an error, the Manager calls it again after a delay and keeps the last
// observation. Run is never called twice at the same time.
//
// While the source cannot be queried, Run reports Fail and never an empty result, so that known addresses are kept. If a
// round has both a result and a failure, Observe comes first. A query that hangs is a failure, too. Once the cause is
// gone, Run reports a result again, even if the list has not changed. Failures leave no connection or file open, and
// their errors contain no secret. Package discoverytest checks this contract.
type Strategy interface {
	Run(ctx context.Context, sink Sink) error
}

// A Sink receives the reports of one strategy. Its methods do not block and can be called from any goroutine, but not after
// Run has returned.
type Sink interface {
	// Observe reports a result. Afterwards neither the strategy nor the sink may change the slices and maps in it, because both
	// keep them.
	Observe(Observation)
	// Fail reports that the source could not be queried. No address is withdrawn. Use [Classed] to set the class of the
	// error if [ClassOf] cannot derive it, and [Unasked] if something other than the list was not found.
	Fail(error)
}

// Observation is the result of a query: [Complete], [Partial] or [Delta].
//
//sumtype:decl
type Observation interface{ observation() }

// Complete contains all nodes of the source. Nodes that are missing from it are withdrawn.
type Complete struct {
	Candidates []Candidate
	Skipped    []Skipped

	// LookupErr is set if a name in the list could not be resolved. Candidates then has the last addresses of that name.
	// The source counts as failing, but its list is in force. Pass the same error to [Sink.Fail], as [Poll] does with
	// [Round.Err].
	LookupErr error
	// Unresolved is the number of entries whose names have never had an address. They count for the first majority.
	Unresolved int
	// Hosts has the entries whose hosts are names, if each stands for one node. [Names.Round] sets it.
	Hosts []HostEntry
}

func lookupErrOf(o Observation) error {
	list, _ := o.(Complete) // other results have none
	return list.LookupErr
}

func (c Complete) equal(d Complete) bool {
	return slices.EqualFunc(c.Candidates, d.Candidates, Candidate.Equal) && slices.Equal(c.Skipped, d.Skipped) &&
		slices.EqualFunc(c.Hosts, d.Hosts, HostEntry.equal)
}

// Partial contains only some of the nodes, such as a sample or a list of seeds. It adds and refreshes nodes and never withdraws
// any.
type Partial struct {
	Candidates []Candidate
	Skipped    []Skipped

	// Sample means that a source which should list all nodes has responded in full, but seems to have selected some.
	// Calls then expect only these nodes, and not those of earlier results.
	Sample bool
	// Unproven means that the other nodes of a sample have more likely been replaced. They only remain contacts.
	// Otherwise they also count for the majority, until their members have left.
	Unproven bool
	// Declared means that the user has stated that the results are samples, so nothing that the members do refutes that.
	Declared bool
	// Truncated means that the nodes did not fit into the response. `starling check` shows a note.
	Truncated bool
	// Drawn is the number of nodes that the source has selected at random for a sample. It is zero if the selection may
	// not be random, or may be a cached copy of the last one that had a number.
	Drawn int
	// Hosts is like [Complete.Hosts]. If the result is not a sample and has none, the previous entries stay.
	Hosts []HostEntry
}

// Delta is a change: Upserts are added or replaced, and the candidates with the keys in Withdrawn are withdrawn. A delta names
// the nodes that are gone, so it takes effect without confirmation.
type Delta struct {
	Upserts   []Candidate
	Withdrawn []string
}

func (Complete) observation() {}
func (Partial) observation()  {}
func (Delta) observation()    {}

// Skipped is an entry of the source that the strategy did not use, with the reason. `starling discover` prints it.
type Skipped struct {
	What string `json:"what"`
	Why  string `json:"why"`
}

// Tri is a condition that may be unknown.
type Tri uint8

// The values of a Tri.
const (
	Unknown Tri = iota
	Yes
	No
)

func (t Tri) String() string {
	switch t {
	case Unknown:
		return "unknown"
	case Yes:
		return "yes"
	case No:
		return "no"
	default:
		panic("discovery: no such Tri")
	}
}

// MarshalText writes unknown, yes or no.
func (t Tri) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText reads what MarshalText writes.
func (t *Tri) UnmarshalText(text []byte) error {
	for _, value := range []Tri{Unknown, Yes, No} {
		if value.String() == string(text) {
			*t = value
			return nil
		}
	}
	return fmt.Errorf("must be unknown, yes or no, not %q", text)
}

// Candidate is a node that a source lists.
type Candidate struct {
	// Key identifies the node for as long as it is the same node, also after a restart of the sidecar: for example the UID of
	// a pod, or else the address. Candidates of several sources with the same key are merged. At most 512 bytes.
	Key string `json:"key"`
	// Addrs contains 1 to 16 addresses ("host:port") of all IP versions, the preferred one first. Use IP addresses if possible:
	// host names cannot be compared with the addresses that live members advertise.
	Addrs []string `json:"addrs"`
	// Host is the host name for output, if there is one.
	Host string `json:"host,omitempty"`

	Ready       Tri `json:"ready"`
	Serving     Tri `json:"serving"`
	Terminating Tri `json:"terminating"` // if Yes, no new connections to the node are opened

	// Labels contains up to 32 labels, such as zone, node, namespace and revision. Contacts are spread over the values of
	// "zone".
	Labels map[string]string `json:"labels,omitempty"`
	// PodLabels are the labels of a pod, by which calls can select it.
	PodLabels map[string]string `json:"pod_labels,omitempty"`
	// Expires is the time at which the candidate is withdrawn unless the source reports it again. Zero means never. The time
	// during which the source fails does not count.
	Expires time.Time `json:"expires,omitzero"`
}

// LabelZone is the label whose values contacts are spread over.
const LabelZone = "zone"

// Equal reports whether both candidates have the same content.
func (c Candidate) Equal(d Candidate) bool {
	return c.Key == d.Key && slices.Equal(c.Addrs, d.Addrs) && c.Host == d.Host &&
		c.Ready == d.Ready && c.Serving == d.Serving && c.Terminating == d.Terminating &&
		maps.Equal(c.Labels, d.Labels) && maps.Equal(c.PodLabels, d.PodLabels) && c.Expires.Equal(d.Expires)
}

// Removal is the rule for forgetting a candidate that the source has withdrawn.
type Removal string

// The rules of removal.
const (
	// RemoveTwoSignal forgets it after the grace period, if no live member uses its addresses.
	RemoveTwoSignal Removal = "two-signal"
	// RemoveNever keeps it until the sidecar restarts.
	RemoveNever Removal = "never"
	// RemoveSource forgets it after the grace period.
	RemoveSource Removal = "source"
)

// Source is a strategy with its settings and optional functions, which can be nil.
type Source struct {
	Name     string   // unique; appears in logs, metrics and evidence
	Strategy Strategy // required
	Removal  Removal  // empty is RemoveTwoSignal

	// SelfOptional means that the source does not have to list this node, as with a list of seeds. Otherwise a warning is
	// logged if this node is missing.
	SelfOptional bool
	// Watches means that the source reports each change by itself, so that a query brings no news.
	Watches bool
	// Costly means that a query runs a program, or uses an API that may have a quota. While a listed instance is
	// missing, calls then back off to one query in ten seconds, instead of one in 1.5 seconds.
	Costly bool
	// ListsLate means that the source may list a node only when it is ready, and drop it some time after its end.
	ListsLate bool
	// ListenFor is for a source that hears of other nodes instead of asking for a list. For this time after the start, an empty result
	// does not mean that the node is alone.
	ListenFor time.Duration
	// Entries is the length of a fixed list. While some of its names cannot be resolved, the cluster is taken to have at
	// least this number of nodes.
	Entries int
	// RequiresHosts means that calls expect an instance for each of [Complete.Hosts], even if its name has never had an
	// address. Otherwise they only name it as left out.
	// With SelfOptional, that holds for all entries of a Fixed list.
	RequiresHosts bool
	// Fixed means that an operator writes the list, and that each [Partial] result has all of its entries. An entry that
	// is missing was removed. A former address of a listed name stays until it expires.
	Fixed bool
	// DropsRunning means that the source also withdraws nodes that may be running, so that is never evidence of an end.
	DropsRunning bool
	// ForgetAfter is the time after which calls take an instance without a sidecar for retired, unless a list expects it.
	// It is zero unless the user has set it. The longest one of all sources applies.
	ForgetAfter time.Duration

	// FellowSeeds is for a source that lists only the nodes that it has reached. It returns the addresses at which it
	// looks for them, without those of this node. It must not block.
	FellowSeeds func() []string
	// Refresh requests a query soon. It must not block.
	Refresh func()
	// Reload gets the valid options of the source with this name when the configuration is reloaded. They can be of
	// another kind. It must not block.
	Reload func(Options)
	// Leave is for a strategy that needs time to withdraw this node. A sidecar that expects a successor calls it while it
	// still serves, so that the time does not add to the outage. It returns when that is done, or when ctx ends.
	Leave func(ctx context.Context)
	// Describe returns the settings of the source, without secrets, and the permissions that it needs.
	Describe func() Description
	// Counters returns the counters of the strategy by name, for metrics. The set of names never changes. It must not block.
	Counters func() map[string]uint64
}

// Description describes a source for users.
type Description struct {
	Config map[string]string `json:"config"`
	Rights []string          `json:"rights,omitempty"`
}
