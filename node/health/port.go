package health

import (
	"fmt"
	"time"

	"github.com/starlingmesh/starling/rpc/hold"
)

// doubtPatience is how long an application may need from its registration until it opens its port, before the log and
// the metrics report that.
const doubtPatience = hold.AbsentAfter / 2

// portFindings returns the problems of application.port. Calls excuse a closed port, so nothing else would show them.
func portFindings(now time.Time, port int, h hold.Health) []Finding {
	switch {
	case !h.DoubtedSince.IsZero():
		return []Finding{{
			Name: CheckApps, What: "the application listens on application.port",
			Saw: fmt.Sprintf("an application has registered, but port %d has never accepted a connection", port),
			Fix: "unless the application is still starting, correct application.port, " +
				"and run the sidecar in the application's network namespace",
			isEarly: now.Sub(h.DoubtedSince) < doubtPatience,
		}}
	case !h.AbsentSince.IsZero():
		state := "is closed"
		if h.Last != hold.Closed {
			state = "does not respond"
		}
		return []Finding{{
			Name: CheckApps, What: "the application runs",
			Saw: fmt.Sprintf("application.port %d %s, and no method was served for %s",
				port, state, span(now.Sub(h.AbsentSince))),
			Fix: "start the application, or correct application.port; if it should stay stopped, run `starling drain`",
		}}
	default:
		return nil
	}
}
