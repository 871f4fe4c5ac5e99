package health

import (
	"fmt"
	"time"

	"github.com/starlingmesh/starling/rpc/hold"
	"github.com/starlingmesh/starling/rpc/instances"
)

// doubtPatience is how long an application may need from its registration until it opens its port, before the log and
// the metrics report that.
const doubtPatience = hold.AbsentAfter / 2

// portFindings returns the problems of application.port. Calls excuse a closed port, so nothing else would show them.
// lookErr is the error of the last look. If looks keep failing, the port is soon in doubt or its application is absent.
func portFindings(now time.Time, port int, h hold.Health, lookErr error) []Finding {
	switch {
	case h.DoubtedSince.IsZero() && h.AbsentSince.IsZero():
		return nil
	case lookErr != nil:
		return []Finding{{
			Name: CheckApps, What: "the sidecar can see whether application.port is open",
			Saw: fmt.Sprintf("the state of port %d is unknown, so it excuses nothing: %v", port, lookErr),
			Fix: "allow the sidecar AF_NETLINK sockets and load the kernel module tcp_diag, or remove application.port",
		}}
	case !h.DoubtedSince.IsZero():
		return []Finding{{
			Name: CheckApps, What: "the application listens on application.port",
			Saw: fmt.Sprintf("an application has registered, but port %d was never open", port),
			Fix: "unless the application is still starting, correct application.port, " +
				"and run the sidecar in the application's network namespace",
			isEarly: now.Sub(h.DoubtedSince) < doubtPatience,
		}}
	default:
		return []Finding{{
			Name: CheckApps, What: "the application runs",
			Saw: fmt.Sprintf("application.port %d is closed, and no method was served for %s",
				port, span(now.Sub(h.AbsentSince))),
			Fix: "start the application, or correct application.port; " + instances.RemedyDrain,
		}}
	}
}
