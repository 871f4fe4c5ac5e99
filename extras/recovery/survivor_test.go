package recovery

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func withoutFiles(m *protocol.Member) { m.Entry.Condition.IsFirst = true }

// goes lets a member end just after a message to a.
func goes(name string, how trait) story {
	return func(s *solo) {
		s.pass(time.Second)
		s.set(name, how, func(m *protocol.Member) { m.Heard = s.now })
	}
}

func joins(name string, traits ...trait) story { return seq(passes(time.Second), is(name, traits...)) }

// restartsAlone replaces the sidecar of a, which has saved some members.
func restartsAlone(saved ...string) story {
	return func(s *solo) {
		var ids []peer.ID
		for _, name := range saved {
			ids = append(ids, s.member(name).Entry.ID)
		}
		s.remove(s.member("b"))
		s.remove(s.member("c"))
		s.reboot()
		s.m.Recall(ids)
		s.notify()
	}
}

func TestASurvivorMarksItselfIfNoOtherNodeCanHaveItsMark(t *testing.T) {
	lost := seq(goes("b", down), goes("c", down))
	replaced := joins("d", withoutFiles)
	rebooted := restartsAlone("b", "c")
	marks := func(s *solo, event story) int {
		event(s)
		k := s.m.marks[Key{Instance: "a", Recovery: "flush"}.inState()]
		if k == nil {
			return 0
		}
		s.want("the mark is for all workers", k.IsForAll, true)
		return k.Calls()
	}
	vary(t, marks, map[int]stories{
		0: {
			"it is still alone":                lost,
			"the new one has files":            seq(lost, joins("d")),
			"the last one has handed over":     seq(goes("b", down), goes("c", left), replaced),
			"the new one has met the last one": seq(goes("b", down), replaced, goes("c", down)),
			"an old one has stayed":            seq(is("c", withoutFiles), goes("b", down), replaced),
			"an old one returns":               seq(lost, joins("c", alive, withoutFiles), replaced),
			"it serves no such method":         seq(is("a", idle), passes(time.Hour), lost, replaced),
			"it was alone before its restart":  seq(restartsAlone(), replaced),
			"the saved member is still there": func(s *solo) {
				b := s.member("b")
				rebooted(s)
				s.pass(time.Second)
				s.put(b, withoutFiles)
				s.notify()
			},
			"one is lost as all meet": func(s *solo) {
				restartsAlone()(s)
				heard := s.now
				s.pass(time.Second)
				s.put(s.newProcess("d"), withoutFiles)
				s.set("e")
				s.set("e", down, func(m *protocol.Member) { m.Heard = heard })
			},
		},
		1: {
			"all others are new":            seq(lost, replaced),
			"more of them join":             seq(lost, replaced, joins("e", withoutFiles)),
			"an earlier one has left":       seq(goes("b", left), goes("c", down), replaced),
			"it only hears that one left":   seq(goes("c", down), is("b", left), replaced),
			"its own sidecar has restarted": seq(rebooted, replaced),
			"its worker registers later":    seq(is("a", idle), rebooted, replaced, is("a", caching)),
			"it notices the loss late": seq(goes("b", down), is("c", func(m *protocol.Member) {
				m.Heard = m.Since.Add(time.Hour)
			}), replaced, is("c", down)),
		},
		2: {"it happens twice": seq(lost, replaced, goes("d", down), joins("e", withoutFiles))},
	})
}

func TestTheTimeOfAMeetingIsForgottenWithItsMember(t *testing.T) {
	s := newSolo(t)
	s.forget("b")
	s.want("the members", len(s.m.contact.metAt), 2)
}
