package instances

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/human"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// This file has the remedies for failed calls. They are a part of the reason of a result, or of the problem of a call,
// so the command, the libraries, the gateway, `starling check` and the web UI show the same ones.
const (
	remedyUnlist = "start its sidecar, or remove it from the list if it is retired"
	remedyFleet  = "in a fleet whose machines come and go, set forget_after"
	remedySelect = "if only some nodes offer the method, select them with --serving or the option serving"
	remedyStart  = "if it starts slowly, raise the timeout, or set require: serving (--require serving)"
	remedyWait   = "if it starts slowly, raise the timeout"
	remedyPort   = "if it starts slowly, set application.port, so that require: serving can excuse it"
	remedyExcuse = "to excuse instances that start or stop, set require: serving (--require serving)"
	// RemedyDrain is for a sidecar that runs without an application.
	RemedyDrain = "if it is a one-off job or an idle machine, run `starling drain` there"
)

// remedyOf returns what helps against a failure that counts, or an empty string.
func (t *Table) remedyOf(now time.Time, known facts, f *Failure, r Require) string {
	var remedies []string
	add := func(fits bool, remedy string) {
		if fits {
			remedies = append(remedies, remedy)
		}
	}
	lacksMethod := f.code() == protocol.CodeNeverServed && !f.IsForTopic && !t.wasServed(f)
	lacksApp := f.AwayFor > 0
	isIdle := lacksApp && (!f.Condition.Serves() || known&portClosed != 0) && f.Condition.Order == protocol.OrderNone
	isExcusable := r != RequireServing && !decide(known).counts.has(RequireServing)
	mayStart := lacksApp && known&idle == 0 && f.AwayFor < StartMax
	isDown := known&noSidecar != 0 && f.After.status() == down
	isUnlisted := known&(listed|ready) == 0

	add(mayStart && isExcusable, remedyStart)
	add(mayStart && !isExcusable && r != RequireServing, remedyWait)
	add(mayStart && r == RequireServing, remedyPort)
	add(isExcusable && !mayStart && !isDown, remedyExcuse)
	add(lacksMethod && t.isServed(f.Method), remedySelect)
	add(isIdle, RemedyDrain)
	// A list of addresses has to drop it instead. Kubernetes keeps the pod of a DaemonSet as long as its Node exists.
	if isDown && isUnlisted {
		remedies = append(remedies, RemedyAbsent([]string{f.After.Name}, t.IsCutOff))
	}
	if isDown && known&listed != 0 && f.After.IsTarget(now) { // otherwise Absence has named it
		remedies = append(remedies, f.After.listedRemedy())
	}
	return strings.Join(remedies, "; ")
}

// listedRemedy returns the remedy for a listed instance that is no living member.
func (i *Instance) listedRemedy() string { return cmp.Or(i.Record.Remedy, remedyUnlist) }

func (t *Table) isServed(method string) bool {
	serves := func(m *protocol.Member) bool { return slices.Contains(m.Entry.Handlers, method) }
	return slices.ContainsFunc(t.Targets.Members, serves)
}

// CouldForget reports whether forget_after would retire absent instances, and is not set. Unlike its default, it also
// applies without a majority.
func (l *List) CouldForget() bool { return l.ForgetAfter == 0 && !l.HasAll() }

// Problem names the instances that make the outcome of a call `unknown`, and the remedies. It is empty if there are
// none. needsForce means that this node has no majority.
func (l LeftOut) Problem(list *List, needsForce bool) string {
	if len(l.Instances) == 0 {
		return ""
	}
	fact, remedy := l.Explain(list, needsForce)
	return fact + "; " + remedy
}

// Explain returns the two parts of Problem.
func (l LeftOut) Explain(list *List, needsForce bool) (fact, remedy string) {
	shown := l.Instances[:min(len(l.Instances), LeftOutMax)]
	fact = "no answer from " + strings.Join(shown, " ")
	if more := len(l.Instances) - len(shown); more > 0 {
		fact += fmt.Sprintf(" and %d more, which `starling members` lists", more)
	}
	remedy = RemedyAbsent(shown, needsForce)
	if list.CouldForget() && slices.ContainsFunc(shown, func(name string) bool { return !isEntry(name) }) {
		remedy += "; " + remedyFleet
	}
	return fact + " (stopped or cut off)", remedy
}

// RemedyAbsent returns the remedy for instances of which this node cannot know whether they still run.
func RemedyAbsent(names []string, needsForce bool) string {
	var members, entries []string
	for _, name := range names[:min(len(names), LeftOutMax)] {
		if isEntry(name) {
			entries = append(entries, name)
		} else {
			members = append(members, human.ShellWord(name))
		}
	}
	var retire []string
	if len(members) > 0 {
		command := "starling forget "
		if needsForce {
			command += "--force "
		}
		retire = append(retire, "run `"+command+strings.Join(members, " ")+"`")
	}
	if len(entries) > 0 {
		retire = append(retire, "remove "+strings.Join(entries, " ")+" from the list")
	}
	return "if it should run, start its sidecar or repair its network; if it is gone for good, " +
		strings.Join(retire, " and ")
}

// isEntry reports whether a name is an entry of a list, which unlike a member is named with its port.
func isEntry(name string) bool {
	_, _, err := net.SplitHostPort(name)
	return err == nil
}
