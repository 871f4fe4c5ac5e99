package forward

import "github.com/starlingmesh/starling/overlay/protocol"

// StandIn returns a route that acts as if the port of a route with a mistake were closed, so that callers note their
// misses. It has no Repeat: the mistake can hide headers, which a kept request would then lack.
func StandIn(faulty Route) Route {
	r := Route{
		Method: faulty.Method, Recover: faulty.Recover, PassHeaders: faulty.PassHeaders,
		List: faulty.List, IsStandIn: true,
	}
	r.Check(func(key, _ string) {
		switch key {
		case "recover":
			r.Recover = ""
		case "pass_headers":
			r.PassHeaders = nil
		}
	})
	return r
}

// standInResult is the result of each request to a stand-in. It omits the mistake, which can quote the file.
var standInResult = protocol.Result{
	Outcome: protocol.NoHandler, Executed: protocol.ExecutedNo, Stage: protocol.StageReceived,
	Code: protocol.CodePortClosed, Reason: "the route has a mistake; run `starling check` on that node",
}
