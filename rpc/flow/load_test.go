package flow

import (
	"fmt"
	"slices"
	"testing"
)

var (
	second    = Source{slow, "second"}
	wholeNode = Source{Node: fast}
)

func always() bool { return true }

// fill adds an account with a backlog from the source second.
func (l *Load) fill(bytes int) *Account {
	a := &Account{}
	l.Add(a, second, bytes)
	return a
}

// tickFor returns the notices of the next tick for a source.
func (l *Load) tickFor(t *testing.T, source Source) Notice {
	t.Helper()
	notices := l.Tick()
	n := slices.IndexFunc(notices, func(n Notice) bool { return n.Source == source })
	if n < 0 {
		t.Fatalf("notices %v, want one for %v", notices, source)
	}
	return notices[n]
}

// ticksUntilHang lets an account stand still while others work.
func (l *Load) ticksUntilHang(a *Account, working ...*Account) (ticks int) {
	for ; !a.Hangs() && ticks <= penaltyMax; ticks++ {
		for _, other := range working {
			l.Processed(other, 0)
		}
		l.Tick()
	}
	return ticks
}

// shortLoad returns a congestedLoad that also holds back the whole node, because memory is short.
func shortLoad(t *testing.T) (*Load, *Account) {
	t.Helper()
	l, a := congestedLoad(t, 0)
	l.IsMemoryShort = always
	wantNotices(t, "memory is short", l.Add(a, busy, 3*mark/4), Notice{Source: wholeNode})
	return l, a
}

func TestASmallQueueIsCongestedAtAQuarterOfItsSize(t *testing.T) {
	l := &Load{Limit: mark}
	l.fill(mark/4 + 1)
	want(t, "congested", l.Congested(), true)
}

func TestAccountsWithABacklogShareHalfOfTheQueue(t *testing.T) {
	l := &Load{Limit: 8 * mark, IsMemoryShort: func() bool { return false }}
	for range 15 {
		l.fill(1)
	}
	a := l.fill(mark / 2)
	want(t, "congested while the whole backlog is small", l.Congested(), false)

	l.Remove(a, mark/2)
	l.fill(mark - 15)
	l.Add(a, busy, 4*mark/17)
	want(t, "congested with the share of one of 17", l.Congested(), false)
	l.Add(a, busy, 1)
	want(t, "congested with more", l.Congested(), true)
}

func TestAccountsShareTheMarkWhileMemoryIsShort(t *testing.T) {
	l := &Load{Limit: 8 * mark, IsMemoryShort: always}
	l.fill(mark / 2)
	l.fill(mark/2 + 1)
	want(t, "congested", l.Congested(), true)
}

func TestAnAccountCountsOnlyWhileItDoesNotSkip(t *testing.T) {
	l, a := congestedLoad(t, 0)
	wantNotices(t, "it still does not skip", l.SetSkips(a, false))
	l.fill(2 * mark)

	l.SetSkips(a, true)
	wantNotices(t, "it skips next to a congested account", l.Add(a, busy, 3*mark/4))
	want(t, "the backlog", l.Backlog(), 2*mark)
	l.SetSkips(a, false)
	want(t, "the backlog afterwards", l.Backlog(), 4*mark)
}

func TestAnAccountThatHangsCountsAgainWhenItsBacklogIsSmall(t *testing.T) {
	l, a := congestedLoad(t, 0)
	want(t, "ticks until it hangs", l.ticksUntilHang(a), patienceTicks)
	want(t, "the backlog", l.Backlog(), 0)
	want(t, "held sources", l.sources, 0)

	l.fill(l.Limit) // a full queue delays only a release, and this account holds no source
	l.Remove(a, mark)
	want(t, "the backlog afterwards", l.Backlog(), l.Limit+mark/4)
}

func TestACongestionLeavesNothingBehind(t *testing.T) {
	l, a := congestedLoad(t, 0)
	l.Tick()
	l.Remove(a, mark)
	want(t, "congested", l.Congested(), false)
	want(t, "held sources", l.sources, 0)
	want(t, "the backlog", l.Backlog(), mark/4)

	l.Add(a, busy, mark)
	want(t, "ticks until it hangs in the next one", l.ticksUntilHang(a), patienceTicks)
}

func TestWorkBeforeACongestionEarnsNoAllowance(t *testing.T) {
	l := &Load{Limit: 8 * mark}
	a := l.fill(mark)
	l.Processed(a, chunk)
	l.Add(a, busy, mark)
	want(t, "the allowance", l.tickFor(t, busy).Allow, 0)
}

func TestASourceIsQuietIfItSendsLittleWithinPatience(t *testing.T) {
	for ticks, holds := range map[int]int{patienceTicks - 1: 1, patienceTicks: 0} {
		l, a := congestedLoad(t, 0)
		l.Add(a, second, quietBytes/2)
		for range ticks {
			l.Processed(a, 0)
			l.Tick()
		}
		want(t, fmt.Sprint("holds after ", ticks, " ticks"), len(l.Add(a, second, quietBytes/2)), holds)
	}
}

func TestAQuietSourceIsHeldBackAtTwiceTheMarkOrAmongTooMany(t *testing.T) {
	l, a := congestedLoad(t, 0)
	l.Add(a, busy, mark)
	wantNotices(t, "at twice the mark", l.Add(a, second, 1), Notice{Source: second, HasRoom: true})

	l, a = congestedLoad(t, 0)
	for n := range recentMax {
		l.Add(a, Source{fast, fmt.Sprint(n)}, 1)
	}
	wantNotices(t, "among too many", l.Add(a, second, 1), Notice{Source: second, HasRoom: true})
}

func TestAWholeNodeIsHeldBackWhileTheQueueIsOverfull(t *testing.T) {
	l, a := congestedLoad(t, 0)
	wantNotices(t, "overfull", l.Add(a, busy, 2*l.Limit), Notice{Source: wholeNode})
	want(t, "the renewal", l.tickFor(t, wholeNode), Notice{Source: wholeNode})
	l.Remove(a, l.Limit)
	want(t, "released", l.tickFor(t, wholeNode).Release, true)
}

func TestWhileMemoryIsShortANodeIsReleasedBelowTheMark(t *testing.T) {
	l, a := shortLoad(t)
	l.Remove(a, mark+1)
	want(t, "released", l.tickFor(t, wholeNode).Release, true)
	wantNotices(t, "it fills another queue", l.HoldIfShort(fast))
}

func TestANodeIsReleasedWithTheLastCongestedAccount(t *testing.T) {
	l, a := shortLoad(t)
	b := &Account{}
	l.Add(b, busy, mark)
	wantNotices(t, "the first one", l.Remove(a, 2*mark), Notice{Source: busy, Release: true})
	wantNotices(t, "the last one", l.Remove(b, mark), Notice{Source: wholeNode, Release: true})
}

func TestOnlyACongestedQueueHoldsBackANodeThatHasFilledAnother(t *testing.T) {
	l, _ := congestedLoad(t, 0)
	wantNotices(t, "with enough memory", l.HoldIfShort(fast))
	l.IsMemoryShort = always
	wantNotices(t, "without", l.HoldIfShort(fast), Notice{Source: wholeNode})
	wantNotices(t, "a second time", l.HoldIfShort(fast))

	l = &Load{Limit: 8 * mark, IsMemoryShort: always}
	l.fill(mark)
	wantNotices(t, "not congested", l.HoldIfShort(fast))
}

func TestHeldNodesShareHalfOfTheAwaitedWorkSinceTheirHold(t *testing.T) {
	l, a := congestedLoad(t, 0)
	skipping := l.fill(chunk)
	l.SetSkips(skipping, true)
	l.Processed(a, chunk)

	l.IsMemoryShort = always
	l.HoldIfShort(fast)
	l.HoldIfShort(slow)
	l.Processed(a, chunk)
	l.Processed(skipping, chunk)
	want(t, "the allowance", l.tickFor(t, wholeNode).Allow, chunk/4)
}

func TestAnEmptyAccountInAFullQueueAllowsOnlyItsShare(t *testing.T) {
	l, a := congestedLoad(t, 0)
	full := l.fill(l.Limit)
	wantNotices(t, "it is empty", l.Processed(a, a.Backlog()))
	want(t, "the allowance", l.tickFor(t, busy).Allow, mark)

	l.Processed(full, 1)
	want(t, "released once the queue has room", l.tickFor(t, busy).Release, true)
}

func TestWhileItsApplicationWorksAnAccountHasTimeForATurnOfTheOthers(t *testing.T) {
	l, a := congestedLoad(t, 0)
	stuck := l.fill(2 * mark)
	want(t, "ticks as one of two", l.ticksUntilHang(stuck, a), 2*patienceTicks)
	want(t, "ticks next to one that hangs", l.ticksUntilHang(l.fill(2*mark), a), 2*patienceTicks)

	for range 100 {
		stuck = l.fill(2 * mark)
	}
	want(t, "ticks as one of many", l.ticksUntilHang(stuck, a), penaltyMax)
}

func TestAllAccountsOfAnApplicationThatStandsStillHangTogether(t *testing.T) {
	l, a := congestedLoad(t, 0)
	l.Tick()
	later := l.fill(2 * mark)
	want(t, "the remaining ticks", l.ticksUntilHang(a), patienceTicks-1)
	want(t, "the later account hangs", later.Hangs(), true)
}

func TestAnAccountKeepsALongerPatienceOfItsOwn(t *testing.T) {
	l, a := congestedLoad(t, chunk)
	a.Patience = 3 * Patience
	l.Remove(a, mark)
	l.Add(a, busy, mark)
	want(t, "ticks until it hangs", l.ticksUntilHang(a), 3*patienceTicks)
	want(t, "its least progress", a.ProgressMin, chunk)
}

func TestLateProgressOfABlockedApplicationIsNoHang(t *testing.T) {
	l, a := congestedLoad(t, 0)
	l.IsBlocked = true
	for range patienceTicks {
		l.Tick()
	}
	l.Processed(a, 1)
	want(t, "it hangs", a.Hangs(), false)
}

func TestThePenaltyForHangingAgainDoublesUpToAMinute(t *testing.T) {
	l, a := congestedLoad(t, 0)
	for _, penalty := range []int{1, 5, 15, 35, 75, 155, penaltyMax, penaltyMax} {
		l.ticksUntilHang(a)
		l.Processed(a, 0)
		ticks := 0
		for ; a.Hangs() && ticks <= penaltyMax; ticks++ {
			l.Tick()
			l.Processed(a, 0)
		}
		want(t, "ticks of work until it is awaited again", ticks, penalty)
	}
}

func TestSourcesShareHalfOfTheRemainingRoomAsTheirReserve(t *testing.T) {
	l, _ := congestedLoad(t, 0)
	l.fill(2 * mark)
	want(t, "the reserve", l.tickFor(t, busy).Reserve, (2*l.Limit-l.Backlog())/4)
}

func TestWhileMemoryIsShortOnlyABlockedApplicationOffersAReserve(t *testing.T) {
	l, _ := shortLoad(t)
	want(t, "the reserve", l.tickFor(t, busy).Reserve, 0)

	l.IsBlocked = true
	room := 2*l.Limit - l.Backlog()
	want(t, "the reserve of the topic", l.tickFor(t, busy).Reserve, room/4)
	want(t, "the reserve of the node", l.tickFor(t, wholeNode).Reserve, room/2)
}

func TestABlockedApplicationOffersHeldNodesAReserveEvenWithoutRoom(t *testing.T) {
	l, a := shortLoad(t)
	l.Add(a, second, 2*l.Limit)
	l.IsBlocked = true
	want(t, "the reserve of one of two nodes", l.tickFor(t, wholeNode).Reserve, mark/2)
}

func TestASourceIsReleasedOnlyBelowHalfOfTheShare(t *testing.T) {
	l, a := congestedLoad(t, 0)
	wantNotices(t, "at half", l.Processed(a, a.Backlog()-mark/2))
	wantNotices(t, "below", l.Processed(a, 1), Notice{Source: busy, Release: true})
}
