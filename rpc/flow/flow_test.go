package flow

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

var self, fast, slow = peer.ID{1}, peer.ID{2}, peer.ID{3}

var start = time.Unix(1000, 0)

const chunk = 64 << 10

// sender drives a Window.
type sender struct {
	*Window
	now  time.Time
	seq  uint64
	open map[peer.ID]Question
}

func newSender() *sender {
	s := &sender{Window: NewWindow(self), now: time.Unix(1000, 0), open: map[peer.ID]Question{}}
	s.SetMembers(s.now, []peer.ID{self, fast, slow})
	return s
}

func (s *sender) note(questions []Question) {
	for _, q := range questions {
		s.open[q.To] = q
	}
}

func (s *sender) answer(id peer.ID, a Answer) {
	if _, asked := s.open[id]; asked {
		delete(s.open, id)
		s.note(s.Answer(s.now, id, a))
	}
}

// flood sends until the window closes, at most four windows, and returns the bytes. Some members answer at once.
func (s *sender) flood(answering ...peer.ID) (bytes int) {
	for ; bytes < 4*windowMax; bytes += chunk {
		if _, waits := s.WaitsFor(); waits {
			break
		}
		s.seq++
		s.Send(s.now, chunk)
		s.note(s.Published(s.now, protocol.MsgID{Stream: 3, Seq: s.seq}, chunk))
		for _, id := range answering {
			s.answer(id, Reached)
		}
	}
	return bytes
}

func TestRareBroadcastsCauseNoQuestions(t *testing.T) {
	s := newSender()
	for seq := range uint64(1000) {
		s.now = s.now.Add(forgiveAfter)
		s.Send(s.now, chunk)
		if q := s.Published(s.now, protocol.MsgID{Stream: 3, Seq: seq + 1}, chunk); len(q) > 0 {
			t.Fatalf("broadcast %d causes %v", seq, q)
		}
	}
}

func TestTheSlowestMemberClosesTheWindowUntilItAnswers(t *testing.T) {
	s := newSender()
	if got := s.flood(self, fast); got != windowMax {
		t.Fatalf("sent %d bytes, want one window", got)
	}
	if id, _ := s.WaitsFor(); id != slow || s.open[slow].Positions != (Positions{3: windowMax / 2 / chunk}) {
		t.Fatalf("waits for %v with the question %v", id, s.open[slow])
	}
	if s.answer(slow, Behind); s.flood(self, fast) != 0 {
		t.Error("the window opened for a member that is behind")
	}
	if s.answer(slow, Reached); s.flood(self, fast) != windowMax/2 {
		t.Error("the window did not open by the confirmed bytes")
	}
}

func TestAMemberThatFailsIsNotWaitedForUntilItHasCaughtUp(t *testing.T) {
	for failure, rest := range map[Answer]time.Duration{Silent: silentRest, Behind: behindRest} {
		s := newSender()
		s.flood(self, fast)
		s.now = s.now.Add(behindMax)
		if s.answer(slow, failure); s.flood(self, fast) < 4*windowMax || len(s.open) > 0 {
			t.Errorf("after answer %d, the member is waited for or asked", failure)
		}
		if s.now = s.now.Add(rest); s.flood(self, fast) < 4*windowMax {
			t.Errorf("after answer %d, the member is waited for before it has answered", failure)
		}
		if s.answer(slow, Reached); s.flood(self, fast) != windowMax {
			t.Errorf("after answer %d, the member does not take part again", failure)
		}
	}
}

func TestASenderWithASlowNetworkWaitsLonger(t *testing.T) {
	s := newSender()
	s.flood(self)
	s.now = s.now.Add(behindMax)
	s.answer(fast, Behind)
	if s.answer(slow, Behind); s.flood(self) != 0 {
		t.Error("the sender has given up all members")
	}
}

func TestANewMemberIsAskedOnlyAboutLaterBroadcasts(t *testing.T) {
	s, late := newSender(), peer.ID{4}
	s.Send(s.now, chunk)
	s.Published(s.now, protocol.MsgID{Stream: 5, Seq: 9}, chunk)
	s.SetMembers(s.now, []peer.ID{self, fast, late})
	if s.flood(self); s.open[late].Positions[5] != 0 || s.open[fast].Positions[5] != 9 {
		t.Errorf("the questions are %v", s.open)
	}
}

func TestManySendersShareTheMemoryOfAReceiver(t *testing.T) {
	s := newSender()
	s.SetSenders(16)
	s.flood(self, fast, slow)
	if got := s.flood(self, fast); got > inFlight/16 {
		t.Errorf("one of 16 senders has %d bytes on the way", got)
	}
}

func TestATargetWithoutResultsBecomesSilentAndRecovers(t *testing.T) {
	var targets Targets
	now := time.Unix(1000, 0)
	for range CallsMax {
		targets.Send(now, slow, 0)
	}
	if !targets.Full(slow) || targets.Full(fast) || targets.SilentIn(now, slow) != Patience || targets.SilentIn(now.Add(Patience), slow) != 0 {
		t.Fatalf("after %d calls: %+v", CallsMax, targets)
	}
	if targets.Done(now, slow, 0, false); targets.SilentIn(now, slow) != 0 {
		t.Error("a timeout counts as progress")
	}
	if targets.Done(now, slow, 0, true); targets.SilentIn(now, slow) != Patience {
		t.Error("a result does not count as progress")
	}
	if targets.Send(now, fast, windowMax); !targets.Full(fast) {
		t.Error("bytes do not fill a target")
	}
	targets.Done(now, fast, windowMax, false)
	if targets.Send(now.Add(Patience), fast, 0); targets.SilentIn(now.Add(Patience), fast) != Patience {
		t.Error("an old failure still counts")
	}
}

func TestASenderThatStoodStillDoesNotBlameItsTarget(t *testing.T) {
	var targets Targets
	now := time.Unix(1000, 0)
	targets.Send(now, slow, windowMax)
	targets.Wait(now, slow)
	now = now.Add(time.Minute)
	began := now
	for wait := targets.Wait(now, slow); wait > 0; wait = targets.Wait(now, slow) {
		now = now.Add(wait)
		if now.Sub(began) > time.Minute {
			t.Fatal("it waits forever")
		}
	}
	if waited := now.Sub(began); waited != Patience+windowMax/slowBytes*time.Second {
		t.Errorf("it waited %v after its pause", waited)
	}
}

func wantNotices(t *testing.T, when string, got []Notice, want ...Notice) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: notices %v, want %v", when, got, want)
	}
}

const mark = 1 << 20

var busy = Source{fast, "busy"}

// congestedLoad returns a Load in which one account has just held back the source busy.
func congestedLoad(t *testing.T, progressMin int) (*Load, *Account) {
	t.Helper()
	l, a := &Load{Limit: 8 * mark}, &Account{ProgressMin: progressMin}
	wantNotices(t, "below the mark", l.Add(a, busy, mark))
	wantNotices(t, "above the mark", l.Add(a, busy, mark/4), Notice{Source: busy, HasRoom: true})
	return l, a
}

func TestALoadHoldsBackBusySourcesWhileItIsCongested(t *testing.T) {
	l, a := congestedLoad(t, 0)
	wantNotices(t, "held back", l.Add(a, busy, chunk))
	wantNotices(t, "a quiet topic", l.Add(a, Source{fast, "quiet"}, 100))
	wantNotices(t, "another account", l.Add(&Account{}, Source{fast, "other"}, mark/2))
	for range 3 * patienceTicks {
		l.Add(a, busy, chunk)
		l.Processed(a, chunk)
		wantNotices(t, "with progress", l.Tick(), Notice{Source: busy, Allow: chunk / 2, HasRoom: true})
	}
	wantNotices(t, "drained", l.Processed(a, mark), Notice{Source: busy, Release: true})
}

func TestAnAccountThatSkipsHoldsBackNobody(t *testing.T) {
	l, a := congestedLoad(t, 0)
	wantNotices(t, "it begins to skip", l.SetSkips(a, true), Notice{Source: busy, Release: true})
	wantNotices(t, "it is full", l.Add(a, busy, 8*mark))
	wantNotices(t, "its backlog does not count for others", l.Add(&Account{}, Source{fast, "other"}, mark))
}

func TestALoadHoldsBackANodeThatSpreadsItsMessagesOverManyTopics(t *testing.T) {
	l, a := congestedLoad(t, 0)
	l.Add(a, busy, mark)
	var notices []Notice
	for i := range 10 * sourcesMax {
		notices = append(notices, l.Add(a, Source{fast, fmt.Sprint(i)}, 100)...)
	}
	if len(notices) != sourcesMax || notices[sourcesMax-1].Source != (Source{Node: fast}) {
		t.Errorf("there are %d notices; want %d, and the last one for the whole node", len(notices), sourcesMax)
	}
}

func TestOnlyAnApplicationWithoutProgressOffersItsReserve(t *testing.T) {
	l, a := congestedLoad(t, 0)
	l.IsBlocked = true
	for range patienceTicks*blockedFactor - 1 {
		notices := l.Tick()
		if len(notices) != 1 || notices[0].Reserve <= 0 || a.Backlog()+notices[0].Reserve > 2*l.Limit {
			t.Fatalf("with a backlog of %d, the notices are %v", a.Backlog(), notices)
		}
		l.Add(a, busy, notices[0].Reserve-1)
		l.Remove(a, notices[0].Reserve/2)
	}
	wantNotices(t, "it hangs", l.Tick(), Notice{Source: busy, Release: true})
}

func TestAnApplicationThatCrawlsStallsItsSourcesOnceAndCanRecover(t *testing.T) {
	const progressMin = 32 << 10
	l, a := congestedLoad(t, progressMin)
	held := func(ticks, processed int) (n int) {
		for range ticks {
			l.Add(a, busy, max(processed, quietBytes))
			l.Remove(a, max(quietBytes-processed, 0))
			l.Processed(a, processed)
			n += len(a.held)
			l.Tick()
		}
		return n
	}
	if n := held(1000, progressMin/patienceTicks/2); n != patienceTicks {
		t.Errorf("an application that crawls held its source for %d ticks", n)
	}
	if n := held(100, progressMin); n < 98 {
		t.Errorf("after it has recovered, it held its source for only %d ticks", n)
	}
	n := 0
	for range 100 { // it works in short spurts
		n += held(2, progressMin) + held(2*patienceTicks, 0)
	}
	if n > 120 {
		t.Errorf("an application that hangs again and again held its source for %d of 1200 ticks", n)
	}
}

func TestAHoldPassesWhatIsAllowedAndExpires(t *testing.T) {
	var h Holds
	now, by, m := time.Unix(1000, 0), Holder{Node: slow}, Message{Address: "busy"}
	waits := func(m Message) bool { wait, _ := h.Wait(now, m); return wait > 0 }
	h.Notice(now, by, Notice{Source: busy})
	if !waits(m) || waits(Message{Address: "other"}) || waits(Message{Address: "busy", To: []peer.ID{fast}}) {
		t.Error("the hold does not concern exactly the messages to its address and node")
	}
	if h.Notice(now, Holder{Node: slow, Queue: 2}, Notice{Source: busy, Release: true}); !waits(m) {
		t.Error("another application has released the hold")
	}
	if h.Notice(now, by, Notice{Source: busy, Allow: 1}); waits(m) {
		t.Error("an allowed message waits")
	}
	h.Send(now, m, chunk)
	handler, overdue := m, m
	handler.HasBacklog, overdue.IsOverdue = true, true
	if !waits(m) || !waits(handler) || !waits(overdue) {
		t.Error("a message passes although the receiver has offered no room")
	}
	h.Notice(now, by, Notice{Source: busy, Reserve: 1, HasRoom: true})
	for _, urgent := range []Message{handler, overdue} {
		if !waits(m) || waits(urgent) {
			t.Errorf("only %+v may use the room", urgent)
		}
		h.Send(now, urgent, chunk)
		if !waits(urgent) {
			t.Errorf("%+v passes twice", urgent)
		}
	}
	if now = now.Add(Patience); waits(m) || h.Expire(now) {
		t.Error("the hold has not expired")
	}
}

func TestALargeClusterIsAskedInRounds(t *testing.T) {
	s, ids := newSender(), []peer.ID{}
	for i := range roundsFrom {
		ids = append(ids, peer.ID{100, byte(i)})
	}
	s.SetMembers(s.now, ids)
	s.SetSenders(roundsFrom) // the window stays small
	s.flood()
	s.answer(ids[0], Behind)
	for _, id := range ids[1 : roundsFrom-1] {
		s.answer(id, Reached)
	}
	if len(s.open) != 1 {
		t.Fatalf("%d questions are open before the last answer of the round", len(s.open))
	}
	// The round also ends if its last member is gone.
	s.SetMembers(s.now, ids[:roundsFrom-1])
	s.answer(ids[roundsFrom-1], Silent)
	if len(s.open) != roundsFrom-1 || s.open[ids[1]].Positions != s.open[ids[2]].Positions {
		t.Fatalf("the next round has the questions %v", s.open)
	}
	if _, waits := s.WaitsFor(); !waits {
		t.Fatal("the sender does not wait for the member that is behind")
	}
	s.answer(ids[0], Reached)
	if _, waits := s.WaitsFor(); waits {
		t.Error("the sender waits although the slowest member has caught up")
	}
}

func want[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
