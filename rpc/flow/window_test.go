package flow

import (
	"testing"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func (s *sender) isClosed() bool {
	_, waits := s.WaitsFor()
	return waits
}

func (s *sender) isAsked(id peer.ID) bool {
	_, isAsked := s.open[id]
	return isAsked
}

func (s *sender) broadcast(bytes int) {
	s.seq++
	s.Send(s.now, bytes)
	s.note(s.Published(s.now, protocol.MsgID{Stream: 3, Seq: s.seq}, bytes))
}

// stalledSender returns a sender that waits for the member slow.
func stalledSender() *sender {
	s := newSender()
	s.flood(self, fast)
	return s
}

func senderInALargeCluster() (s *sender, ids []peer.ID) {
	s = newSender()
	for n := range roundsFrom {
		ids = append(ids, peer.ID{100, byte(n)})
	}
	s.SetMembers(s.now, ids)
	s.SetSenders(roundsFrom)
	return s, ids
}

func TestPositionsCoverOthersOnlyIfNoStreamIsBehind(t *testing.T) {
	p := Positions{2, 2}
	want(t, "it covers earlier ones", p.Covers(&Positions{2, 1}), true)
	want(t, "it covers a later one", p.Covers(&Positions{1, 3}), false)
}

func TestTheWindowOpensWhenTheSlowestMemberIsGone(t *testing.T) {
	s := stalledSender()
	s.SetMembers(s.now, []peer.ID{self, {2, 1}, slow})
	want(t, "closed after another member was replaced", s.isClosed(), true)
	s.SetMembers(s.now, []peer.ID{self, fast})
	want(t, "closed after the slowest one was", s.isClosed(), false)
	s.SetMembers(s.now, nil)
	want(t, "closed without members", s.isClosed(), false)
	want(t, "an overdue message needs an exception", s.AdmitsOverdue(s.now), false)
}

func TestAMemberThatIsSilentInCallsIsNotAwaitedASecondTime(t *testing.T) {
	s := stalledSender()
	s.NoteSilent(s.now, peer.ID{9})
	want(t, "closed after the silence of a stranger", s.isClosed(), true)
	s.NoteSilent(s.now, slow)
	want(t, "closed", s.isClosed(), false)
}

func TestOverdueMessagesPassOnlyAStalledMemberAndOnlyUpToItsMemory(t *testing.T) {
	later := start.Add(StalledAfter)
	want(t, "admitted before a question", newSender().AdmitsOverdue(later), false)

	s := stalledSender()
	want(t, "admitted right after the question", s.AdmitsOverdue(start), false)
	want(t, "admitted without an answer", s.AdmitsOverdue(later), true)
	s.broadcast(inFlight - windowMax)
	want(t, "admitted beyond the memory", s.AdmitsOverdue(later), false)
}

func TestTimeDoesNotReplaceTheAnswerOfAMemberThatWasAsked(t *testing.T) {
	s := stalledSender()
	s.now = s.now.Add(forgiveAfter)
	s.broadcast(1)
	want(t, "closed", s.isClosed(), true)
}

func TestALaggingMemberIsAskedAgainAtTheFirstBroadcastAfterAPause(t *testing.T) {
	s := stalledSender()
	s.answer(slow, Silent)
	s.now = s.now.Add(forgiveAfter)
	s.broadcast(1)
	want(t, "asked", s.isAsked(slow), true)
}

func TestAMemberIsAskedAfterItsRestEvenIfNoOtherQuestionIsDue(t *testing.T) {
	s := newSender()
	s.SetMembers(s.now, []peer.ID{slow})
	s.flood()
	s.answer(slow, Silent)

	s.now = s.now.Add(silentRest)
	s.broadcast(1)
	want(t, "asked before half a window", s.isAsked(slow), false)
	s.broadcast(windowMax / 2)
	want(t, "asked after half a window", s.isAsked(slow), true)
}

func TestANewOrRestingMemberDelaysNoQuestionToAnother(t *testing.T) {
	s := stalledSender()
	s.answer(slow, Silent)
	s.broadcast(windowMax / 4)
	s.SetMembers(s.now, []peer.ID{self, fast, slow, {4}})
	s.broadcast(windowMax / 4)
	want(t, "asked", s.isAsked(fast), true)
}

// A pass over all members for each broadcast would be expensive in a large cluster.
func TestNoQuestionIsDueWhileTheSenderAwaitsAnswers(t *testing.T) {
	s := stalledSender()
	want(t, "due with an open question", s.askAt <= s.published, false)

	s, ids := senderInALargeCluster()
	s.flood()
	s.answer(ids[0], Reached)
	want(t, "due in a round", s.askAt <= s.published, false)
}

func TestAfterAPauseEachMemberCountsAsASender(t *testing.T) {
	s, ids := senderInALargeCluster()
	s.SetSenders(1)
	s.flood(ids...)
	s.now = s.now.Add(Patience)
	want(t, "bytes without an answer", s.flood(), windowMin)
}

func TestARefusedBroadcastKeepsThePositionOfItsStream(t *testing.T) {
	s := newSender()
	for _, id := range []protocol.MsgID{{Seq: 7}, {}} {
		s.Send(s.now, chunk)
		s.Published(s.now, id, chunk)
	}
	s.flood()
	want(t, "the position in the question", s.open[slow].Positions[0], 7)
}

func TestALateAnswerDoesNotCountForAMemberThatHasRejoined(t *testing.T) {
	s := stalledSender()
	s.SetMembers(s.now, []peer.ID{self, fast})
	s.SetMembers(s.now, []peer.ID{self, fast, slow})
	s.answer(slow, Silent)
	want(t, "bytes until it is awaited", s.flood(self, fast), windowMax)
}

func TestAMemberThatIsBehindGetsItsQuestionOnceMore(t *testing.T) {
	s := stalledSender()
	want(t, "questions after its answer", len(s.Answer(s.now, slow, Behind)), 1)
	want(t, "questions after another event", len(s.Answer(s.now, peer.ID{9}, Silent)), 0)
}

func TestAMemberIsSlowIfAnyOtherHasEverBeenAhead(t *testing.T) {
	s := stalledSender()
	s.answer(slow, Reached) // it confirms less than fast has, and gets the next question
	s.flood(self)
	s.now = s.now.Add(behindMax)
	s.answer(slow, Behind)
	want(t, "asked again", s.isAsked(slow), false)
}

func TestASmallClusterIsNotAskedInRounds(t *testing.T) {
	s := newSender()
	s.flood()
	s.answer(fast, Reached)
	want(t, "asked before the others have answered", s.isAsked(fast), true)
}

func TestARoundAwaitsAllMembersButTheLaggingOnes(t *testing.T) {
	s, ids := senderInALargeCluster()
	s.NoteSilent(s.now, ids[0])
	s.NoteSilent(s.now, ids[1])
	s.flood()
	s.SetMembers(s.now, ids)

	s.answer(ids[1], Silent)
	for _, id := range ids[3:] {
		s.answer(id, Reached)
	}
	want(t, "the next round has begun before the last answer", s.isAsked(ids[3]), false)
	s.answer(ids[2], Reached)
	want(t, "it has begun after it", s.isAsked(ids[3]), true)

	s.flood()
	s.answer(ids[2], Reached)
	id, _ := s.WaitsFor()
	want(t, "the awaited member during a round", id, ids[3])
}
