package config

import (
	"cmp"
	"fmt"
)

// openCallsMax is the number of open calls that a node accepts from another one, also in the previous release.
const openCallsMax = 2048

// OpenCalls returns the value of calls_max that is in force.
func (a API) OpenCalls() int { return min(a.CallsMax, openCallsMax) }

func (s *strict) warnOfCallsMax(root *node, a *API) {
	if a.CallsMax > a.OpenCalls() {
		at := cmp.Or(child(child(root, "api"), "calls_max"), root)
		s.warn(at, "api.calls_max", fmt.Sprintf("counts as %d, because other nodes accept no more calls", a.OpenCalls()))
	}
}
