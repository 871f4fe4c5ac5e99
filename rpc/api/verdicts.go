package api

// VerdictExplanation describes a verdict for people. A verdict is the outcome of a call on one node.
type VerdictExplanation struct {
	Verdict  string
	Means    string
	Executed string // whether the handler ran
	Do       string
}

// ExplainedVerdicts returns the explanations of all verdicts, successful ones first.
func ExplainedVerdicts() []VerdictExplanation {
	return []VerdictExplanation{
		{"replied", "The handler returned a reply.", "yes", "Nothing, the call succeeded."},
		{"delivered", "The message of an abcast reached the node, or its handler if the caller asked for that confirmation.", "yes if the handler confirmed it, otherwise maybe", "Nothing, the abcast succeeded."},
		{"app_error", "The handler returned an error. The reason has its text.", "yes", "See the application's error. The call itself worked."},
		{
			"result_lost", "The handler replied, but the reply was too large or was discarded before the caller received it.",
			"yes, or maybe if it stands for several workers and not all have run",
			"Retry only if the handler can safely run twice. Return smaller replies, or raise api.reply_bytes.",
		},
		{"no_handler", "No application on the node serves the method, or the port of its route is closed.", "no", "Check the method's name, and check with `starling members` that the application is connected. Use --serving to call only nodes that serve the method."},
		{"overloaded", "The sidecar or the application on the node reached a limit. The reason names the limit.", "no", "Retry later, and call less often."},
		{
			"rejected",
			"The node rejected the request, for example because it is draining or the request arrived after the deadline. " +
				"The reason explains why.",
			"no",
			"Retry if the cause is temporary. This cannot run the handler twice.",
		},
		{"handler_gone", "The application disconnected after it received the request and before it replied.", "maybe", "Check why the application stopped. Retry only if the handler can safely run twice."},
		{"timed_out", "The node received the request but did not reply before the deadline.", "no if the request was still in the queue, otherwise maybe", "Use a longer timeout (--timeout), or check why the handler is slow. The stage shows how far the request got."},
		{"lost", "The node received the request, and then went down or restarted.", "maybe", "Retry only if the handler can safely run twice."},
		{
			"down", "The node was down before the call or went down during it.",
			"no if it was down before the call, otherwise maybe", "Start the node, or repair its network.",
		},
		{"left", "The node left the cluster during the call.", "no if the node confirmed that, otherwise maybe", "Call another node."},
		{
			"unreachable",
			"The node did not acknowledge the request, or the instance is not a member.",
			"no if nothing was sent, otherwise maybe",
			"Check the network in both directions.",
		},
		{
			"abandoned", "The caller canceled the call, or had enough replies.", "no if nothing was sent, otherwise maybe",
			"If the caller gave up, find the slow node with `starling top`.",
		},
		{"not_attempted", "The request was not sent, because a local limit or the deadline was reached first, or a rolling call has stopped.", "no", "After a stop, correct the failure that the reason names. Otherwise retry with a longer timeout (--timeout) or fewer calls at the same time."},
	}
}
