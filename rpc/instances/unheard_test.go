package instances

import (
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestWhichInstancesWithAMethodAreUnheard(t *testing.T) {
	suspected := func(handlers ...string) *protocol.Member { return member(2, "b", protocol.StatusSuspect, handlers...) }
	stopping := func(m *protocol.Member) *protocol.Member {
		m.Entry.Condition.Leaves = true
		return m
	}
	justDead := func(n int, name string) *protocol.Member { return since(time.Second, dead(n, name, "m")) }
	justEnded := func() *protocol.Member {
		m := since(time.Second, ended(stopped(2, "b", "m")))
		m.Entry.Condition.Order = protocol.OrderTerminate
		return m
	}
	both := records{address(1), address(2)}
	dropped := with(address(2), func(r *Record) { r.Listed, r.Withdrawn, r.WithdrawnAt = false, true, ago(time.Second) })
	for name, c := range map[string]struct {
		list   records
		others members
		want   string
	}{
		"it lives":                          {both, members{alive(2, "b", "m")}, ""},
		"its application restarts":          {both, members{ended(alive(2, "b"))}, ""},
		"it is suspect":                     {nil, members{suspected("m")}, "b"},
		"it is suspect, with other methods": {nil, members{suspected("other")}, ""},
		"it has just crashed":               {nil, members{justDead(2, "b")}, "b"},
		"it crashed long ago":               {nil, members{dead(2, "b", "m")}, "b"},
		"it crashed with other methods":     {both, members{dead(2, "b", "other")}, ""},
		"it is listed without methods":      {both, members{ended(stopped(2, "b"))}, "b"},
		"it ended in order":                 {nil, members{ended(stopped(2, "b"))}, ""},
		"it left before its application":    {nil, members{stopped(2, "b", "m")}, "b"},
		"it leaves before its application":  {nil, members{stopping(alive(2, "b", "m"))}, "b"},
		"it leaves after its application":   {nil, members{afterExit(stopping(alive(2, "b", "m")))}, ""},
		"it has just ended, and is listed":  {both, members{justEnded()}, "b"},
		"it has just ended, and is not":     {nil, members{justEnded()}, ""},
		"its successor has joined":          {nil, members{dead(2, "b", "m"), joined(time.Minute, alive(3, "b"))}, ""},
		"its successor crashed unreached":   {nil, members{dead(2, "b", "m"), dead(3, "b")}, "b"},
		"it is listed and never joined":     {both, nil, addr(2)},
		"its pod starts":                    {records{address(1), pod(2, "b", Starting)}, nil, ""},
		"its pod terminates":                {records{address(1), pod(2, "b", Terminating)}, members{justDead(2, "b")}, ""},
		"the list has dropped it": {
			records{address(1), dropped, address(3)}, members{justDead(2, "b"), alive(3, "c", "m")}, "",
		},
		"this node may be cut off": {records{address(1), dropped}, members{justDead(2, "b")}, "b"},
	} {
		got := tableWith(c.list, c.others...).Unheard(now).Serving("m")
		expect(t, name, strings.Join(got.Instances, " "), c.want)
	}
}

func TestAnInstanceThatHasExpiredIsNotUnheard(t *testing.T) {
	table := tableOfHosts(&List{ForgetAfter: time.Hour}, dead(2, "b", "m"))
	expect(t, "before", table.Unheard(now).Serving("m").Count(), 1)
	expect(t, "after", table.Unheard(now.Add(time.Hour)).Serving("m").Count(), 0)
}
