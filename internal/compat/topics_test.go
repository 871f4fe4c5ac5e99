package compat

import (
	"regexp"
	"slices"
	"testing"
)

func TestMessagesReachOnlyTheirTargetsInOneClusterOfOldAndNew(t *testing.T) {
	begin(t)
	first := old.start(t, "old", nil)
	nodes := []*sidecar{first, current.start(t, "new", first.joining()), current.start(t, "other", first.joining())}
	events := map[string]func() string{}
	for _, s := range nodes {
		s.do(t, "await 3 --timeout 1m")
		events[s.name], _ = s.background(t, "events", "--topic", "news")
		eventually(t, func() error { // the subscription starts at an unknown time
			s.do(t, "abcast --topic news hello-"+s.name)
			return contains(events[s.name](), "hello-"+s.name)
		})
	}
	want := map[string][]string{}
	for _, from := range nodes {
		publish := func(kind, options string, reaches func(to string) bool) {
			text := "m-" + from.name + "-" + kind
			from.do(t, "abcast --topic news "+text+options)
			for name := range events {
				if reaches(name) {
					want[name] = append(want[name], text)
				}
			}
		}
		publish("plain", "", func(string) bool { return true })
		publish("others", " --except-self", func(to string) bool { return to != from.name })
		publish("old", " --node old", func(to string) bool { return to == "old" })
		publish("new", " --node new", func(to string) bool { return to == "new" })
		publish("confirmed", " --confirm handler --timeout 1m", func(string) bool { return true })
	}
	messages := regexp.MustCompile(`m-\w+-\w+`)
	for name, printed := range events {
		for _, text := range want[name] {
			eventually(t, func() error { return contains(printed(), text) })
		}
		got := messages.FindAllString(printed(), -1)
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want[name]))) {
			t.Errorf("%s received %q, want %q", name, got, want[name])
		}
	}
}
