package node

import (
	"github.com/starlingmesh/starling/internal/base/histogram"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// refusedReasons explains why a connection between two nodes was rejected, and what to do.
var refusedReasons = []value{
	{"tls_failed", "The certificate of the other side does not belong to this cluster, or the TLS handshake was interrupted. Compare `security.key` and `cluster` on both nodes, and read the log of the other node."},
	{"other_cluster", "The other node has another `cluster` name. Compare the names: one may have a typo. Otherwise another cluster now uses an old address, which is normal."},
	{"wrong_certificate_name", "The certificate was issued for another node name (`security.identity: per_node`). Issue a certificate for this name. Or the node publishes another name in the member list, which correct nodes never do."},
	{"invalid_node_id", "The node ID does not belong to the certificate. This is an attack or a faulty implementation."},
	{"incompatible_version", "The two nodes have no protocol version in common. Run the same version of Starling on all nodes."},
	{"not_tls", "The connection did not start with TLS. Something else connects to the port, for example a health check; use `/livez` for that."},
	{"invalid_hello", "The first message of the connection was not a valid Hello. Something else connects to the port."},
	{"no_data", "The other side sent nothing. Port scanners and load balancers do this."},
	{"closed_early", "The other side closed the connection before it sent anything. Port scanners and load balancers do this."},
	{"handshake_timeout", "The handshake did not finish within `tuning.handshake_timeout`. Port scanners and load balancers do this, and nodes that are overloaded. A high rate can be an attack."},
	{"too_many_handshakes", "Too many handshakes at the same time. Check where the connections come from, or raise `tuning.handshakes_max`."},
	{"too_many_links", "Too many open connections. Check where they come from, or raise `tuning.links_max`."},
	{"unexpected_node", "An unexpected node runs at the address. This is normal after a restart."},
	{"connected_to_self", "This node connected to itself. This is normal, because discovery lists all nodes."},
	{"no_main_connection", "An additional connection arrived after its main connection had closed. This is normal."},
	{"fault_injected", "`starling fault` blocks the connection."},
	{"denied", "`security.deny` on one of the two nodes lists the other one."},
}

var linkKinds = []value{
	{protocol.LinkOverlay.String(), "connections to peers"},
	{protocol.LinkPool.String(), "temporary connections to nodes that are not peers, for calls and topics"},
	{protocol.LinkProbe.String(), "short connections that check whether a node is alive"},
	{protocol.LinkLane.String(), "additional connections to a peer, for topics and large messages"},
}

var dialOwners = []value{
	{protocol.OwnerViews.String(), "to keep enough peers"},
	{protocol.OwnerDirectory.String(), "to check whether a member is alive"},
	{protocol.OwnerCalls.String(), "to send a request or a reply of a call"},
	{protocol.OwnerHeal.String(), "to reconnect to lost members after a network partition"},
	{protocol.OwnerState.String(), "to exchange entries with the nodes of a state group"},
}

var dialResults = []value{
	{"up", "connected"},
	{protocol.DialRefused.String(), "the port is closed"},
	{protocol.DialTimeout.String(), "no response in time"},
	{protocol.DialOtherNode.String(), "another node runs at the address"},
	{protocol.DialTLS.String(), "the handshake failed: different key or cluster, or no TLS"},
	{protocol.DialCluster.String(), "the node belongs to another cluster"},
	{protocol.DialVersion.String(), "no protocol version in common"},
	{protocol.DialSelf.String(), "the address leads to this node"},
	{protocol.DialLocal.String(), "a limit of this node was reached, or it is shutting down"},
	{protocol.DialNoAddress.String(), "the member has no address"},
	{protocol.DialNetwork.String(), "the network or host is unreachable"},
}

//nolint:funlen // a table
func overlayMetrics() []metric {
	direction := label{name: "direction", values: plain("in", "out")}
	return []metric{
		{
			name: "overlay_links", kind: gauge, help: "Open connections to other nodes, by kind.",
			watch:  "`overlay` at 0 while other members are alive: this node is cut off.",
			labels: []label{{name: "kind", values: linkKinds}},
			read: func(s *sample, set setter) {
				for _, kind := range linkKinds {
					set(float64(s.overlay.Links[kind.name]), kind.name)
				}
			},
		},
		{
			name: "overlay_view_members", kind: gauge, help: "Members in the active view (peers) and in the passive view (members that can replace a peer).",
			labels: []label{{name: "view", values: plain("active", "passive")}},
			read: func(s *sample, set setter) {
				set(float64(len(s.overlay.Core.Active)), "active")
				set(float64(len(s.overlay.Core.Passive)), "passive")
			},
		},
		{
			name: "overlay_pooled", kind: gauge, help: "Temporary connections to nodes that are not peers, open or being opened.",
			read: func(s *sample, set setter) { set(float64(s.overlay.Core.Pooled)) },
		},
		{
			name: "overlay_health", kind: gauge, help: "Delay score of this node: 0 is healthy. A higher score makes the node wait longer before it reports others as down.",
			watch: "Above 0 for minutes: the node has too little CPU time.",
			read:  func(s *sample, set setter) { set(float64(s.overlay.Core.Health)) },
		},
		{
			name: "overlay_overload", kind: gauge,
			help: "Overload that this node sees: 0 is none, 1 means that this node is slow, and 2 that several members are. " +
				"During an overload, the node waits longer for responses and opens fewer connections.",
			watch: "Above 0 for minutes: give the sidecars more CPU time, or make fewer calls.",
			read:  func(s *sample, set setter) { set(float64(s.overlay.Core.Overload)) },
		},
		{
			name: "overlay_refused_total", kind: counter,
			help: "Connections that were rejected or failed during the handshake, by reason. " +
				"The sidecar logs the details, and repeats a warning at most every 10 minutes, with its count.",
			watch:  "The table lists the meaning of each reason and what to do.",
			labels: []label{{name: "reason", values: refusedReasons}},
			read:   func(s *sample, set setter) { setAll(set, s.overlay.Refused) },
		},
		{
			name: "overlay_dials_total", kind: counter, help: "Attempts to connect to other nodes, by the part of the sidecar that needed the connection, and by result.",
			labels: []label{{name: "owner", values: dialOwners}, {name: "result", values: dialResults}},
			read: func(s *sample, set setter) {
				for d, n := range s.overlay.Dials {
					set(float64(n), d.Owner, d.Result)
				}
			},
		},
		{
			name: "overlay_handshakes", kind: gauge, help: "Incoming connections that have not finished their handshake.",
			watch: "Close to `tuning.handshakes_max`: check where the connections come from.",
			read:  func(s *sample, set setter) { set(float64(s.overlay.Handshakes)) },
		},
		{
			name: "overlay_accept_errors_total", kind: counter, help: "Failures to accept a connection.",
			watch: "An increase usually means that the process has no free file descriptors. Raise its limit.",
			read:  func(s *sample, set setter) { set(float64(s.overlay.AcceptErrors)) },
		},
		{
			name: "overlay_bytes_total", kind: counter, help: "Bytes sent and received over all connections to other nodes, including TLS.",
			labels: []label{direction},
			read: func(s *sample, set setter) {
				setAll(set, map[string]uint64{"in": s.overlay.BytesIn, "out": s.overlay.BytesOut})
			},
		},
		{
			name: "overlay_frames_total", kind: counter, help: "Messages sent and received over all connections to other nodes, by type.",
			labels: []label{direction, {name: "message", means: "the message type of the [protocol](../../overlay/wire/PROTOCOL.md)"}},
			read: func(s *sample, set setter) {
				for message, n := range s.overlay.FramesIn {
					set(float64(n), "in", message)
				}
				for message, n := range s.overlay.FramesOut {
					set(float64(n), "out", message)
				}
			},
		},
		{
			name: "overlay_round_trip_seconds", help: "Round trips of pings to the peers of this node.",
			watch:   "An increase without more load means that the network or a peer is slow.",
			measure: func(s *sample, set func(histogram.Histogram, ...string)) { set(s.overlay.Core.RoundTrips) },
		},
		{
			name: "overlay_queued_bytes", kind: gauge, help: "Bytes queued for other nodes.",
			watch: "A value that keeps growing means that a peer or the network is slow.",
			read:  func(s *sample, set setter) { set(float64(s.overlay.Queued)) },
		},
		{
			name: "overlay_unread_total", kind: counter, help: "Received data that was not a valid message, by reason.",
			watch:  "`newer_version` is normal during an upgrade. Other reasons mean a faulty implementation or an attack.",
			labels: []label{{name: "reason", values: append(plain(wire.NewerVersion), plain(wire.Reasons()...)...)}},
			read:   func(s *sample, set setter) { setAll(set, s.overlay.Unread) },
		},
		{
			name: "overlay_ignored_total", kind: counter, help: "Valid messages that this node did not act on, by reason.",
			watch:  "Duplicates are normal.",
			labels: []label{{name: "reason", means: "a short code from the source code"}},
			read:   func(s *sample, set setter) { setAll(set, s.overlay.Ignored) },
		},
		{
			name: "overlay_loop_batches_total", kind: counter, help: "Batches of events that the main loop has processed.",
			read: func(s *sample, set setter) { set(float64(s.overlay.Lag.Batches)) },
		},
		{
			name: "overlay_loop_lag_seconds_total", kind: counter, help: "Sum of the times that the first event of each batch waited. Divide it by starling_overlay_loop_batches_total for the mean.",
			read: func(s *sample, set setter) { set(s.overlay.Lag.Sum.Seconds()) },
		},
		{
			name: "overlay_loop_lag_max_seconds", kind: gauge, help: "Longest time that an event or a timer waited for the main loop since the sidecar started.",
			watch: "Above 0.1 seconds: the node had too little CPU time at least once since its start.",
			read:  func(s *sample, set setter) { set(s.overlay.Lag.Max.Seconds()) },
		},
		{
			name: "overlay_calls_total", kind: counter, help: "Calls that this node started, by the way in which the request was sent.",
			labels: []label{{name: "form", values: []value{
				{"forwarded", "The request was forwarded from node to node along existing connections."},
				{"connected", "All targets were peers of this node, so the request was sent to them directly."},
				{"widened", "A call that began as `connected` was also forwarded, because a peer did not respond in time."},
				{"individual", "The request was sent to each target separately, as `starling call` does."},
			}}},
			read: func(s *sample, set setter) {
				made := &s.overlay.Core.Calls.Caller
				setAll(set, map[string]uint64{
					"forwarded": made.Forwarded, "connected": made.OneHop, "widened": made.Widened, "individual": made.Individual,
				})
			},
		},
		{
			name: "overlay_call_steps_total", kind: counter, help: "Steps that this node took for calls of all nodes.",
			watch: "`asked` and `helped` grow when connections fail.",
			labels: []label{{name: "step", values: []value{
				{"dispatched", "requests passed to a local handler"},
				{"relayed", "requests forwarded to a peer"},
				{"asked", "status requests to a target that had not replied"},
				{"helped", "requests that asked another node to contact a silent target"},
				{"adopted", "results sent over another path, because the connection to the previous node had failed"},
				{"pulled", "request payloads sent to a node that fetched them"},
				{"late", "replies that arrived after the result was final"},
			}}},
			read: func(s *sample, set setter) {
				made, received := &s.overlay.Core.Calls.Caller, &s.overlay.Core.Calls.Receiver
				setAll(set, map[string]uint64{
					"dispatched": made.Dispatched + received.Dispatched, "relayed": made.Sent + received.Forwarded,
					"asked": made.Requests.Asked, "helped": made.Requests.Helped, "adopted": received.Orphaned,
					"pulled": made.Payloads + received.Payloads, "late": made.Late + received.Late,
				})
			},
		},
		{
			name: "overlay_kept_reply_bytes", kind: gauge, help: "Bytes of replies that this node keeps, in case the caller requests them again.",
			read: func(s *sample, set setter) { set(float64(s.overlay.Core.Calls.Receiver.KeptBytes)) },
		},
	}
}
