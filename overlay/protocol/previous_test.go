package protocol

import "testing"

func TestTheWordsOfThePreviousReleaseBecomeCodes(t *testing.T) {
	for _, c := range []struct {
		verdict      Verdict
		reason, want string
	}{
		{Rejected, "node a may not call x, because of api.rules[0]; to allow it, change call_nodes", CodeDenied},
		{Rejected, `the route allows POST, not the verb "because of api.rules"`, CodeRouteRefused},
		{Rejected, "the node is draining and accepts no new calls", ""},
		{TimedOut, "the route did not respond, because of api.rules", ""},
		{TimedOut, "busy (1 of 2) (1 of 3 applications failed)", CodePartlyReplied},
		{HandlerGone, "it disconnected (2 of 2 applications failed)", ""},
		{TimedOut, "busy (1 of 2)", ""},
		{AppError, "busy (1 of 3 applications failed)", ""},
		{Replied, "", ""},
	} {
		if got := PreviousCause(c.verdict.String(), c.reason); got != c.want {
			t.Errorf("%v, %q: got %q, want %q", c.verdict, c.reason, got, c.want)
		}
	}
}
