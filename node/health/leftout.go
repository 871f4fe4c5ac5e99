package health

import (
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// checkLeftOut returns a note if a ping of all members has left some out. It is not a failure, because they may have
// been removed on purpose.
func checkLeftOut(pinged *starlingv1.MulticallResponse) []*starlingv1.Finding {
	if pinged.GetSummary().GetLeftOutCount() == 0 {
		return nil
	}
	note := &starlingv1.Finding{
		Ok: true, What: "calls leave out members that are down",
		Saw: "left out: " + api.DescribeLeftOut(pinged.GetSummary()),
		Fix: "they have been down for more than a minute, or are restarting, so calls succeed without them; " +
			"start their sidecars, or run `starling forget NODE...` if they have stopped for good",
	}
	if api.LeavesOutHosts(pinged.GetSummary()) {
		note.Fix = "calls succeed without them; a name with a port does not resolve, so correct it or remove it from the " +
			"list; for any other, start its sidecar, or run `starling forget NODE...` if it has stopped for good"
	}
	return []*starlingv1.Finding{note}
}
