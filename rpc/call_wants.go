package rpc

import (
	"cmp"
	"strings"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// This file marks what a call without options wants of its targets. Almost every call has these marks, so they
// share one short key in the metadata, with a letter for each.

const wantsKey = api.BuiltInPrefix + "w"

// The letters.
const (
	wantsEach    = "e" // the request is for each worker that lists its method
	wantsWorkers = "h" // a restarted sidecar holds it for its workers
	wantsInOrder = "o" // the same for a confirmed abcast, which keeps its place in the order
	wantsStart   = "s" // a sidecar holds it while its application starts, and no port excuses that
)

func wants(r *protocol.Request, letter string) bool {
	return strings.Contains(attribute(r, wantsKey), letter)
}

// setApplications translates Selector.applications. A sample and min_replies ask for some replies, so by default they
// are not for every process.
func (o *order) setApplications(t *starlingv1.Selector) *api.Error {
	switch which := t.GetApplications(); which {
	case "":
		o.isForWorkers = t.GetSample() == 0 && o.plan.MinReplies == 0 && !api.BuiltIn(o.call.Request.Method)
	case "one":
	case "all":
		o.addressAll()
	default:
		return api.Errorf(api.BadRequest, "targets.applications is %.40q; it must be one or all", which)
	}
	return nil
}

// setWants adds the marks, after the planner has selected the targets.
func (o *order) setWants() {
	var letters string
	switch {
	case o.isForWorkers && o.kind == kindAbcast && o.plan.IsOneWay:
		letters = wantsEach
	case o.isForWorkers && o.kind == kindAbcast:
		letters = wantsEach + wantsInOrder
	case o.plan.IsForAll && o.kind == kindAbcast && !o.plan.IsOneWay:
		letters = wantsInOrder
	case o.isForWorkers && o.plan.AwaitsStarts():
		letters = wantsEach + wantsWorkers + wantsStart
	case o.isForWorkers:
		letters = wantsEach + wantsWorkers
	case o.plan.AwaitsStarts():
		letters = wantsStart
	default:
		return
	}
	o.set(wantsKey, letters)
}

// dropWant takes back a mark.
func (o *order) dropWant(letter string) {
	for n, pair := range o.call.Request.Meta {
		if pair.Key == wantsKey {
			o.call.Request.Meta[n].Value = strings.Replace(pair.Value, letter, "", 1)
		}
	}
}

// applicationsOf returns the Selector.applications of a multicall that was translated.
func applicationsOf(r *protocol.Request) string {
	if wants(r, wantsEach) {
		return ""
	}
	return cmp.Or(attribute(r, applicationsKey), "one")
}
