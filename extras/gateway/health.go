package gateway

import (
	"fmt"
	"net/http"

	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// reportHealth responds with 200 if the node knows the members and does not leave. If isStrict is set, it must also be
// connected to them.
func (g *Gateway) reportHealth(out *response, isStrict bool) {
	state := g.calls.Limits().Life.State()
	status := http.StatusOK
	text := string(state.Phase())
	switch {
	case !state.Has(life.Members) || state.Phase() == life.Leaving:
		status = http.StatusServiceUnavailable
	case isStrict && isCutOff(g.calls.Instances().Roster, g.calls.Status().GetLinks() > 0):
		status = http.StatusServiceUnavailable
		text = "cut off"
	}
	out.table = true
	out.begin(status)
	fmt.Fprintln(out, text)
}

// isCutOff reports whether a node reaches fewer than half of the members that may be running. The two halves of a
// cluster are both connected, because a load balancer would otherwise have no gateway.
func isCutOff(roster *protocol.Roster, hasLinks bool) bool {
	var reached, silent int
	for _, m := range roster.Members {
		switch {
		case m.Status == protocol.StatusLeft || m.Superseded || m.Doubtful || (m.HasExited && !m.TakesPart()):
			// No other gateway would reach it either.
		case m.Entry.ID == roster.Self:
			reached++
		case m.Status == protocol.StatusAlive && hasLinks: // without links, the member list is old
			reached++
		default:
			silent++
		}
	}
	return silent > reached
}
