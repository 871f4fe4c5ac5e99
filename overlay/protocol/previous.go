package protocol

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file translates for sidecars of 0.16.0, which have no Condition. They state the same facts as tags and groups in
// the entry, and as words in the reason of a result. They forward new fields of an entry, but drop those of a result.
// The next release deletes this file and its calls.

const (
	terminatingTag = "starling.terminating"
	leavingTag     = "starling.leaving"

	endedGroup      = "starling.forward::ended"
	exitedGroup     = "starling.forward::exited"
	returnsGroup    = "starling.forward::returns"
	restartsGroup   = "starling.forward::restarts"
	portClosedGroup = "starling.forward::closed"
	idleGroup       = PrivateGroup + "idle"

	waitWords = "starling.waited "
)

// IsPrevious reports whether a sidecar is of the previous release.
func IsPrevious(e *Entry) bool { return e.Condition.Version == 0 }

// IsPreviousTag reports whether such a sidecar would take a tag for a fact.
func IsPreviousTag(key string) bool { return key == terminatingTag || key == leavingTag }

// PreviousForm returns the keys of the tags, and the groups, that state a condition. The most important ones are first.
func PreviousForm(c Condition) (tags, groups []string) {
	for _, fact := range []struct {
		list  *[]string
		name  string
		holds bool
	}{
		{&tags, terminatingTag, c.Order == OrderTerminate},
		{&tags, leavingTag, c.Leaves},
		{&groups, restartsGroup, c.Return == ReturnPlain},
		{&groups, returnsGroup, c.Return == ReturnForRecovery},
		{&groups, endedGroup, c.Leaves && c.HasEnded()},
		{&groups, exitedGroup, c.App == AppExited},
		{&groups, idleGroup, c.App == AppUnseen || c.OnlySubscribes},
		{&groups, portClosedGroup, c.PortClosed},
	} {
		if fact.holds {
			*fact.list = append(*fact.list, fact.name)
		}
	}
	return tags, groups
}

// ConditionOf returns the condition in the entry of a member.
func ConditionOf(m *Member) Condition {
	e := m.Entry
	if !IsPrevious(e) {
		return e.Condition
	}
	has := func(group string) bool { return slices.Contains(e.Groups, group) }
	_, terminates := e.Tag(terminatingTag)
	_, leaves := e.Tag(leavingTag)
	c := Condition{Leaves: leaves || m.Status == StatusLeft, PortClosed: has(portClosedGroup), WasListed: true}
	if terminates {
		c.Order = OrderTerminate
	} else if e.Draining && !c.Leaves {
		c.Order = OrderDrain
	}
	if has(returnsGroup) {
		c.Return = ReturnForRecovery
	} else if has(restartsGroup) {
		c.Return = ReturnPlain
	}
	switch serves := len(e.Handlers) > 0; {
	case has(exitedGroup):
		c.App = AppExited
	case has(endedGroup), serves && c.Leaves && c.Return == ReturnNone:
		c.App = AppGone
	case serves:
		c.App = AppRuns
	case !has(idleGroup):
		c.App = AppAwaited // or it has gone, which the entry does not show
	}
	return c
}

// ConditionIn returns the condition in a failed result. A result with those of several workers has a verdict and a
// reason for each.
func ConditionIn(r *Result, verdict, reason string) (c Condition) {
	if r.Condition != nil {
		return *r.Condition
	}
	ends := func(words string) bool { return strings.HasSuffix(reason, words) }
	switch verdict {
	case Rejected.String():
		c.Leaves = r.Code == CodeLeaving
		if ends(WordsExited) {
			c.App = AppExited
		} else if ends(WordsStillRuns) || !c.Leaves {
			c.App = AppRuns
		}
	case NoHandler.String(), HandlerGone.String():
		c.App = AppGone
		c.PortClosed = strings.HasPrefix(reason, WordsPortClosed)
		switch {
		case strings.HasPrefix(reason, WordsStopping):
			c.Order = OrderExit
		case ends(WordsNoMethodYet):
			c.App = AppUnseen
		case ends(WordsNoMethodSinceDrain):
			c.App = AppUndrained
		}
	}
	return c
}

// The reasons of a wait in the words of a result.
const waitsForHandler, waitsForWorkers = "handler", "workers"

// WriteWait states the wait of a result for a caller of the previous release.
func WriteWait(r *Result) {
	reason := waitsForHandler
	if r.WaitedForWorkers {
		reason = waitsForWorkers
	}
	r.Reason = waitWords + reason + " " + r.Waited.String() + " " + r.Reason
}

// ReadWait moves the wait of a sidecar of the previous release from the words of its result into the fields.
func ReadWait(v *CallVerdict, roster *Roster) {
	rest, wasHeld := strings.CutPrefix(v.Reason, waitWords)
	if !wasHeld {
		return
	}
	reason, rest, _ := strings.Cut(rest, " ")
	duration, rest, _ := strings.Cut(rest, " ")
	waited, err := time.ParseDuration(duration)
	// On any other sidecar, these words are the error of a handler.
	if m := roster.Get(v.Node); err == nil && m != nil && IsPrevious(m.Entry) {
		v.Reason, v.Result.Reason = rest, rest
		v.Result.Waited, v.Result.WaitedForWorkers = waited, reason == waitsForWorkers
	}
}

// HasForgotten reports whether a sidecar of the previous release has run since before some time. It has no roll, so
// its member list alone shows that an instance which was absent from then on has been forgotten.
func HasForgotten(roster *Roster, before time.Time) bool {
	return slices.ContainsFunc(roster.Members, func(m *Member) bool {
		return m.TakesPart() && IsPrevious(m.Entry) && int64(m.Entry.Started) < before.UnixMilli()
	})
}

// PreviousCause returns CodeDenied, CodeRouteRefused or CodePartlyReplied if a result of the previous release has the
// words for it, and otherwise an empty string. verdict is the text of a Verdict.
func PreviousCause(verdict, reason string) string {
	isRejected := verdict == Rejected.String()
	switch {
	case isRejected && strings.HasPrefix(reason, "the route "):
		return CodeRouteRefused
	case isRejected && strings.Contains(reason, "because of api.rules"):
		return CodeDenied
	case verdict == AppError.String(): // its reason is the application's
		return ""
	}
	_, counts, _ := strings.CutLast(reason, " (")
	if !strings.HasSuffix(counts, " applications failed)") {
		return ""
	}
	var failed, asked int
	if _, err := fmt.Sscanf(counts, "%d of %d", &failed, &asked); err != nil || failed >= asked {
		return ""
	}
	return CodePartlyReplied
}
