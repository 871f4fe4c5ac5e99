package rpc

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

func TestOnlyAMajorityOrTheUserRetiresAFormerMemberByTime(t *testing.T) {
	for name, c := range map[string]struct {
		others      protocol.Status
		forgetAfter time.Duration
		wait        time.Duration
		isLeftOut   bool
	}{
		"before the default":             {others: protocol.StatusAlive, wait: formerFor - time.Second, isLeftOut: true},
		"after the default":              {others: protocol.StatusAlive, wait: formerFor + time.Second},
		"without a majority":             {others: protocol.StatusDown, wait: 2 * formerFor, isLeftOut: true},
		"the user's time, in a minority": {others: protocol.StatusDown, forgetAfter: time.Hour, wait: time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			list := &instances.List{ForgetAfter: c.forgetAfter}
			s := newTestService(t, func(cfg *Config) {
				cfg.Former = []instances.Former{{ID: nodeID(9), Name: "former", Methods: []string{"m"}}}
				cfg.Instances = func() *instances.List { return list }
			})
			status := func(m *protocol.Member) { m.Status = c.others }
			s.setMembers(newTestMember(1, "a"), newTestMember(2, "b", status), newTestMember(3, "c", status))

			<-time.After(c.wait)

			if names, _ := s.LeftOut(); slices.Contains(names, "former") != c.isLeftOut {
				t.Errorf("%s: calls leave out %v, want the former member: %t", name, names, c.isLeftOut)
			}
		})
	}
}
