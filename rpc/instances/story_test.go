package instances

import (
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// This file has the words with which the tests describe a situation.

type records = []Record

func ago(d time.Duration) time.Time { return now.Add(-d) }

func stopped(n int, name string, handlers ...string) *protocol.Member {
	return member(n, name, protocol.StatusLeft, handlers...)
}

func dead(n int, name string, handlers ...string) *protocol.Member {
	return member(n, name, protocol.StatusDown, handlers...)
}

// since sets for how long a member has had its status.
func since(d time.Duration, m *protocol.Member) *protocol.Member {
	m.Since = ago(d)
	return m
}

// aged sets the age of a member's process by its own clock.
func aged(d time.Duration, m *protocol.Member) *protocol.Member {
	m.Entry.Started = uint64(ago(d).UnixMilli())
	return m
}

// joined sets both.
func joined(d time.Duration, m *protocol.Member) *protocol.Member { return aged(d, since(d, m)) }

func inGroup(group string, m *protocol.Member) *protocol.Member {
	m.Entry.Groups = append(m.Entry.Groups, group)
	return m
}

func returning(m *protocol.Member) *protocol.Member {
	m.Entry.Condition.Return = protocol.ReturnForRecovery
	return m
}

func ended(m *protocol.Member) *protocol.Member {
	m.Entry.Condition.App = protocol.AppGone
	return m
}

func afterExit(m *protocol.Member) *protocol.Member {
	m.Entry.Condition.App, m.Entry.Condition.Order = protocol.AppExited, protocol.OrderExit
	return m
}

// judged returns the ruling on a failure in a table without other members.
func judged(r Require, f Failure) Ruling { return tableWith(nil).Judge(now, r, f, tableWith(nil)) }

func factsOf(f Failure) facts {
	f.After = f.After.with(f.Node, f.Condition)
	return tableWith(nil).factsOf(now, &f)
}

func advertising(m *protocol.Member, addrs ...string) *protocol.Member {
	m.Entry.Addrs = addrs
	return m
}

func doubted(m *protocol.Member) *protocol.Member {
	m.Doubtful = true
	return m
}

func notListed(r Record) Record { return with(r, func(r *Record) { r.Listed = false }) }

// tableWith returns a table of the node a, which has the number 1, and some other members.
func tableWith(list records, others ...*protocol.Member) *Table {
	return tableOfHosts(&List{Records: list, At: now}, others...)
}

func servingM() *Selector { return &Selector{Handler: "m"} }

// namesOf marks missing instances with a !.
func namesOf(list []*Instance) string {
	var names []string
	for _, i := range list {
		names = append(names, i.Name+map[bool]string{true: "!"}[i.IsMissing(now)])
	}
	return strings.Join(names, " ")
}

func expect[T comparable](t *testing.T, situation string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", situation, got, want)
	}
}
