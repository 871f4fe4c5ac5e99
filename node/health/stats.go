package health

// StatsMethod is a built-in method. A sidecar replies with its Stats as JSON.
const StatsMethod = "starling.stats"

// Stats are the statistics of one sidecar. The counters begin when its process starts.
type Stats struct {
	Version string  `json:"version"`
	Uptime  float64 `json:"uptime_seconds"`

	Started uint64 `json:"started"` // calls and broadcasts that local applications started
	Failed  uint64 `json:"failed"`  // results of these calls that are not replies, and calls that were refused
	Served  uint64 `json:"served"`  // requests that arrived for local applications
	Errors  uint64 `json:"errors"`  // requests that an application of this node should have handled and did not reply to

	Handled  uint64  `json:"handled"`          // requests that a handler has finished
	Handling float64 `json:"handling_seconds"` // how long these handlers took together

	Open     int      `json:"open_requests"` // requests that handlers work on or that wait for them
	Memory   uint64   `json:"memory_bytes"`
	Problems []string `json:"problems,omitempty"` // the failed checks that concern this node
	Restart  []string `json:"restart,omitempty"`  // the keys of the configuration whose changes need a restart
	Peers    []string `json:"peers,omitempty"`    // the first digits of the IDs of the nodes that this one is connected to

	// Causes has the name of the check, the cause and the nodes of each of the Problems. Release 0.17.0 sends none.
	Causes map[string]Finding `json:"causes,omitempty"`

	Draining bool `json:"draining,omitempty"` // the node rejects new calls, unless it is terminating
	// Terminating means that the node is draining only because its instance was asked to stop.
	Terminating bool `json:"terminating,omitempty"`

	// Disconnected names the methods whose last application has disconnected. That is a note, so it is not in Problems.
	Disconnected string `json:"disconnected,omitempty"`

	// FailingSources names the discovery sources that fail. They are not in Problems, because the node can be healthy.
	FailingSources []string `json:"failing_sources,omitempty"`

	// Saves has each state group in which the node has settings or counters, and whether it saves them. The empty name
	// stands for the buckets without a group.
	Saves map[string]bool `json:"saves"`

	Key     string   `json:"key"`     // fingerprint of the pre-shared key or certificate authority that this node uses
	Accepts []string `json:"accepts"` // fingerprints of those that it accepts
}
