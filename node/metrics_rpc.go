package node

import (
	"github.com/starlingmesh/starling/internal/base/histogram"
	"github.com/starlingmesh/starling/rpc/api"
)

// counted returns a function that reads a counter of package rpc. The name is the first argument of its method count.
func counted(name string) func(*sample, setter) {
	return func(s *sample, set setter) {
		for _, c := range s.counters {
			if c.Name == name {
				set(float64(c.Value), c.Label)
			}
		}
	}
}

// countedAlone is like counted, for a counter without a label.
func countedAlone(name string) func(*sample, setter) {
	return func(s *sample, set setter) {
		var n float64
		counted(name)(s, func(v float64, _ ...string) { n = v })
		set(n)
	}
}

var methodName = label{name: "method", means: "the name of the method. After the first 100 methods, it is `" + histogram.Other + "`"}

func setHistograms(set func(histogram.Histogram, ...string), all map[histogram.Series]histogram.Histogram) {
	for series, h := range all {
		set(h, series.Method, series.Result)
	}
}

func verdicts() []value {
	var list []value
	for _, v := range api.ExplainedVerdicts() {
		list = append(list, value{name: v.Verdict})
	}
	return list
}

func errorCodes() []value {
	var list []value
	for _, r := range api.Reasons() {
		list = append(list, value{name: string(r.Reason)})
	}
	return list
}

//nolint:funlen // a table
func rpcMetrics() []metric {
	return []metric{
		{
			name: "rpc_started_total", kind: counter, help: "Calls and broadcasts that local applications started, by kind.",
			labels: []label{{name: "kind", values: plain("multicall", "multicall_stream", "call", "cast", "abcast")}},
			read:   counted("started"),
		},
		{
			name: "rpc_verdict_total", kind: counter,
			help: "Results of all calls that this node started, by verdict. Each node that was called counts once. " +
				"This includes built-in methods, which `starling top`, `starling check` and the web UI call.",
			watch:  "`starling errors VERDICT` explains a verdict and what to do about it.",
			labels: []label{{name: "verdict", values: verdicts()}},
			read:   counted("verdict"),
		},
		{
			name: "rpc_app_verdict_total", kind: counter,
			help:   "Results of calls that local applications started, by verdict, without those of built-in methods.",
			watch:  "Use it for the share of failures, because `starling top` and the web UI do not change it.",
			labels: []label{{name: "verdict", values: verdicts()}},
			read:   counted("app_verdict"),
		},
		{
			name: "rpc_served_total", kind: counter,
			help: "Requests from other nodes and from this one that this node has answered, by outcome. " +
				"This includes built-in methods, which the sidecar serves without an application.",
			watch:  "`overloaded` and `timed_out` grow if the handlers of the local applications are too slow.",
			labels: []label{{name: "outcome", values: verdicts()}},
			read:   counted("served"),
		},
		{
			name: "rpc_abcasts_served_total", kind: counter,
			help: "Abcasts that arrived for local handlers as broadcasts, which starling_rpc_served_total does not count.",
			read: countedAlone("abcasts_served"),
		},
		{
			name: "rpc_one_way_failed_total", kind: counter,
			help:   "Casts and abcasts that failed in a local handler while no caller waited for it, by outcome.",
			watch:  "The application's log shows the causes.",
			labels: []label{{name: "outcome", values: verdicts()}},
			read:   counted("one_way_failed"),
		},
		{
			name: "rpc_refused_total", kind: counter, help: "Calls of local applications that failed before anything was sent, by error code, and rejected connections to the socket.",
			watch:  "`starling errors CODE` explains an error code and what to do about it.",
			labels: []label{{name: "reason", values: append(errorCodes(), plain("accept_failed", "too_many_connections")...)}},
			read:   counted("refused"),
		},
		{
			name: "rpc_slowed_total", kind: counter, help: "Messages of local applications that had to wait for their receivers, by cause.",
			watch: "`starling check` names the nodes and applications.",
			labels: []label{{name: "by", values: []value{
				{"node", "a sidecar or the network"}, {"application", "a subscriber or a handler with a backlog"},
			}}},
			read: counted("slowed"),
		},
		{
			name: "rpc_routed_total", kind: counter, help: "Messages of busy topics that this node sent only to nodes with subscribers.",
			read: countedAlone("routed"),
		},
		{
			name: "rpc_dropped_total", kind: counter, help: "Messages and replies that this node discarded, by reason.",
			watch: "`event_queue_full` and `cast_overloaded` mean that a local application reads too slowly and loses messages.",
			labels: []label{{name: "reason", values: []value{
				{"event_queue_full", "messages of a topic that a local application read too slowly"},
				{"broadcast_lost", "broadcasts that did not reach this node"},
				{"request_lost", "casts and abcasts to methods that this node learned of, but did not receive in time"},
				{"abcast_while_draining", "broadcasts to handlers that arrived while the node was draining"},
				{"cast_expired", "messages to handlers that arrived after their deadline"},
				{"cast_overloaded", "messages to handlers for which the application's queue or the sidecar had no room"},
				{"cast_node_silent", "casts that were not sent, because their node did not respond to many earlier ones"},
				{"cast_unconfirmed", "casts that their node did not confirm, so that they may be lost"},
				{"cast_no_handler", "messages to methods that no application on this node serves"},
				{"late_reply", "replies of local handlers after the deadline of the call"},
				{"reply_without_request", "replies of local applications to unknown requests"},
				{"request_without_reply", "requests that an application received with Poll and did not reply to until a minute after their deadline"},
				{"late_result", "results that arrived after the call had returned them as missing"},
				{"verdict_after_call_end", "results of calls that the application had already ended"},
				{"replies_exceed_reply_bytes", "replies above the limit `api.reply_bytes` of a call"},
				{"replies_exceed_memory", "replies for which the sidecar of the caller had no memory"},
			}}},
			read: counted("dropped"),
		},
		{
			name: "rpc_call_seconds", help: "Time from the start of a call by a local application until the result of a node, by method and verdict.",
			watch:  "`histogram_quantile` shows how long callers wait. `starling errors VERDICT` explains a verdict.",
			labels: []label{methodName, {name: "verdict", values: verdicts()}},
			measure: func(s *sample, set func(histogram.Histogram, ...string)) {
				setHistograms(set, s.times.Calls)
			},
		},
		{
			name: "rpc_handler_seconds", help: "Time from the request to a local application until its reply, by method and outcome.",
			watch:  "If it is as high as `starling_rpc_call_seconds` on the calling nodes, the handler is slow, and not the network.",
			labels: []label{methodName, {name: "outcome", values: verdicts()}},
			measure: func(s *sample, set func(histogram.Histogram, ...string)) {
				setHistograms(set, s.times.Handlers)
			},
		},
		{
			name: "rpc_sessions_broken_total", kind: counter, help: "Connections of local applications that broke without being closed.",
			watch:  "An increase usually means that an application crashed.",
			labels: []label{{name: "reason", means: "the operation that failed"}},
			read:   counted("sessions_broken"),
		},
		{
			name: "rpc_open", kind: gauge, help: "Open calls, connected applications, running requests and watches of the member list.",
			labels: []label{{name: "what", values: []value{
				{"calls", "calls of local applications that have not returned"}, {"applications", "connected applications"},
				{"requests", "requests that are running or queued in local handlers"}, {"watchers", "watches of the member list"},
			}}},
			read: func(s *sample, set setter) {
				g := &s.gauges
				setAll(set, map[string]int{"calls": g.Calls, "applications": g.Applications, "requests": g.Requests, "watchers": g.Watchers})
			},
		},
		{
			name: "rpc_queued_bytes", kind: gauge, help: "Bytes queued for local applications.",
			watch: "A value that keeps growing means that an application reads too slowly.",
			read:  func(s *sample, set setter) { set(float64(s.gauges.QueuedBytes)) },
		},
	}
}
