package flow

import (
	"testing"
	"time"
)

func fullTargets() *Targets {
	targets := &Targets{}
	for range CallsMax {
		targets.Send(start, slow, 0)
	}
	return targets
}

func TestInALargeClusterATargetHasRoomForTheSmallestWindow(t *testing.T) {
	var targets Targets
	targets.SetMembers(1000)
	targets.Send(start, slow, windowMin-1)
	want(t, "the wait with room", targets.Wait(start, slow), 0)
	targets.Send(start, slow, 1)
	want(t, "the wait without", targets.Wait(start, slow), TickEvery)
}

func TestASilentTargetStaysSilentHoweverSeldomTheSenderAsks(t *testing.T) {
	targets := fullTargets()
	want(t, "the first wait", targets.Wait(start.Add(2*Patience), slow), 0)
	want(t, "a much later one", targets.Wait(start.Add(time.Minute), slow), 0)
}

func TestPatienceBeginsAtTheLastResultAndNotAtTheLastCall(t *testing.T) {
	targets := fullTargets()
	targets.Wait(start, slow)
	result := start.Add(TickEvery)
	targets.Done(result, slow, 0, true)

	now := result.Add(Patience / 2)
	targets.Send(now, slow, 0)
	targets.Wait(now, slow)
	want(t, "the remaining patience", targets.SilentIn(now, slow), Patience/2)
}

func TestATargetHasExtraTimeForOneMessageOfAverageSize(t *testing.T) {
	var targets Targets
	want(t, "the patience without a call", targets.SilentIn(start, slow), 0)
	targets.Send(start, slow, slowBytes)
	targets.Send(start, slow, 0)
	want(t, "the patience", targets.SilentIn(start, slow), Patience+time.Second/2)
}

func TestATargetThatHasJustTimedOutIsNotAwaitedAgain(t *testing.T) {
	var targets Targets
	targets.Send(start, slow, 0)
	targets.Done(start, slow, 0, false)
	targets.Send(start, slow, 0)
	want(t, "the patience", targets.SilentIn(start, slow), 0)
}

func TestASenderThatIsOnlyALittleLateHasNotStoodStill(t *testing.T) {
	targets := fullTargets()
	now := start.Add(targets.Wait(start, slow) + TickEvery)
	targets.Wait(now, slow)
	want(t, "the remaining patience", targets.SilentIn(now, slow), Patience-2*TickEvery)
}

func TestIdleTargetsAreForgotten(t *testing.T) {
	targets := fullTargets()
	targets.Send(start, fast, 0)
	targets.Done(start, fast, 0, true)
	want(t, "targets after a result", len(targets.open), 1)

	targets.Send(start, fast, 0)
	targets.Done(start, fast, 0, false)
	targets.SetMembers(2)
	want(t, "targets after a timeout and a change of the members", len(targets.open), 1)
}
