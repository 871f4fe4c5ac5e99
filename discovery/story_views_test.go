package discovery

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// show prints a view of the Manager in one line.
func (s *story) show(view string, args []string) {
	m := s.m
	views := map[string]func() []string{
		"contacts":  func() []string { return slices.Sorted(slices.Values(s.contacts())) },
		"order":     s.contacts,
		"first":     func() []string { return s.contacts()[:1] },
		"last":      func() []string { return s.contacts()[len(s.contacts())-1:] },
		"uses":      func() []string { return describe(m.Snapshot().Candidates, useOf) },
		"shared":    func() []string { return describe(m.Shared().Candidates, useOf) },
		"found":     func() []string { return describe(m.Snapshot().Find(longAddr(args[0])), useOf) },
		"why":       func() []string { return []string{m.Snapshot().Find(longAddr(args[0]))[0].Why} },
		"count":     func() []string { return []string{fmt.Sprint(m.Snapshot().Listed(), " other nodes")} },
		"awaited":   s.awaited,
		"items":     func() []string { return describe(m.Inventory().Items, s.item) },
		"hosts":     func() []string { return describe(m.Inventory().Hosts, s.host) },
		"inventory": s.inventory,
		"sources":   func() []string { return describe(m.Sources(), s.health) },
		"vacancies": func() []string { return describe(m.Vacancies(), func(v Vacancy) string { return v.Addrs[0] }) },
		"deadline":  func() []string { return []string{s.time(m.registry.deadline(time.Now()))} },
		"queries":   s.takeQueries,

		"confirmed":       func() []string { return answer(m.Confirm()) },
		"has-all-members": func() []string { return answer(m.HasAllMembers()) },
		"withdrawn":       func() []string { return answer(m.Withdrawn(longAddrs(args))) },
		"known":           func() []string { return answer(m.Knows(longAddrs(args))) },
		"listed":          func() []string { return answer(m.Lists(longAddr(args[0]))) },
	}
	if views[view] == nil {
		s.t.Fatalf("unknown view %q", view)
	}
	s.print(strings.Join(append([]string{view}, args...), " "), views[view]())
}

func describe[T any](list []T, one func(T) string) (texts []string) {
	for _, item := range list {
		texts = append(texts, one(item))
	}
	return texts
}

func answer(yes bool) []string { return []string{sentence(when(yes, "yes"), when(!yes, "no"))} }

// when returns a remark if it applies.
func when(applies bool, remark ...any) string {
	if !applies {
		return ""
	}
	return fmt.Sprint(remark...)
}

func sentence(remarks ...string) string {
	return strings.Join(strings.Fields(strings.Join(remarks, " ")), " ")
}

// placeOf returns a key, and its addresses if they differ from it.
func placeOf(key string, addrs []string) string {
	all := strings.Join(addrs, "+")
	return key + when(all != key, "=", all)
}

// time returns the time since the beginning of the story.
func (s *story) time(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.Sub(s.began).String()
}

func (s *story) contacts() []string {
	return describe(s.m.registry.contacts(time.Now()), func(c Contact) string {
		return sentence(placeOf(c.Key, c.Addrs), when(c.Host != "", "host ", c.Host), when(c.Node != "", "is ", c.Node),
			when(c.Alive, "alive"), when(!c.Listed, "unlisted"), when(!c.NotBefore.IsZero(), "delayed"))
	})
}

func useOf(e Explained) string {
	return sentence(placeOf(e.Key, e.Addrs), string(e.Use), when(e.Kept, "kept"),
		when(e.DialErr != nil, "(", e.DialErr, ")"))
}

func (s *story) awaited() []string {
	awaited := slices.DeleteFunc(s.m.Snapshot().Candidates, func(e Explained) bool { return !e.IsAwaited() })
	return describe(awaited, func(e Explained) string { return e.Key })
}

func (s *story) item(i Item) string {
	return sentence(placeOf(i.Key, i.Addrs), when(i.Withdrawn, "withdrawn"), when(!i.Listed && !i.Withdrawn, "perhaps"),
		when(!i.WithdrawnAt.IsZero(), "(dropped at ", s.time(i.WithdrawnAt), ")"),
		when(i.Reached != "", "reached ", i.Reached))
}

func (s *story) host(h ListedHost) string {
	return sentence(h.Name+when(h.Keys != nil, "=", strings.Join(h.Keys, "+")), when(h.Addressless, "addressless"),
		when(h.Required, "required"), when(h.Since.After(s.began), "since ", s.time(h.Since)))
}

func (s *story) inventory() []string {
	i := s.m.Inventory()
	return slices.DeleteFunc([]string{
		when(i.Answered, "answered"), when(!i.At.IsZero(), "from ", s.time(i.At)), when(i.Partial, "partial"),
		when(i.Unanswered != "", i.Unanswered, " has not answered"), when(i.Starting, "starting"),
		when(i.NeverFound != "", i.NeverFound, " was never found"),
		when(i.Failing != "", i.Failing, " fails since ", s.time(i.FailingSince)),
	}, func(remark string) bool { return remark == "" })
}

func (s *story) health(h Health) string {
	return sentence(h.Source, string(h.State),
		when(h.State == StateFailing, "from ", s.time(h.FailingSince), " to ", s.time(h.LastErrorAt)),
		fmt.Sprint("with ", h.Listed), when(h.Removal != RemoveTwoSignal, "removal ", h.Removal),
		when(h.SelfMissing, "lacks self"), when(h.Truncated, "truncated"),
		when(h.Unresolved > 0, "unresolved ", h.Unresolved), when(h.Addressless != nil, "addressless ", h.Addressless))
}

func (s *story) takeQueries() []string {
	queried := s.queried
	s.queried = nil
	return queried
}
