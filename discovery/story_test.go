package discovery

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
)

// TestStories runs the stories in testdata/stories. With -rewrite, it records their output.
//
// The address 2 stands for 10.0.0.2:7827, and v2 for [fd00::2]:7827. The local node is self, at 1. A candidate is an
// address, or KEY=2+3. It can be followed by /terminating, /unready, /host:NAME and /expires:TIME. An entry with a host
// name is @NAME=2+3, or @NAME if the name has never resolved, or @NAME! if it has no address now.
//
//	source NAME FLAG...           before all other steps; the default is one source, dns. The flags are seeds, costly,
//	                              watches, unqueried, requires-hosts, and the removals never and source
//	limit candidates|contacts N   before all other steps
//	SOURCE lists CANDIDATE...     a complete result
//	SOURCE adds CANDIDATE...      a partial result. It is a sample with samples, and also unproven with guesses, or
//	                              truncated with truncates
//	SOURCE withdraws KEY...       a delta
//	SOURCE fails [not-found]
//	SOURCE cannot-resolve @NAME...
//	recall ADDRESS...             from the cache file
//	up NODE ADDRESS..., down NODE, left NODE
//	reach ADDRESS NODE, miss ADDRESS      a connection succeeds or fails
//	own ADDRESS, own-host NAME
//	refresh inventory|seeds
//	wait TIME                     the loop then removes what has expired
//	idle TIME                     the loop has no reason to wake up
//	show VIEW [ARGUMENT...]       prints one of the views in story_views_test.go
func TestStories(t *testing.T) {
	datadriven.Walk(t, "testdata/stories", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, td *datadriven.TestData) string {
			s := &story{cfg: Default()}
			bubble(t, func(t *testing.T) {
				s.t = t
				s.began = time.Now()
				for line := range strings.Lines(td.Input) {
					s.do(strings.Fields(line))
				}
			})
			return shortAddrs.Replace(s.out.String())
		})
	})
}

// A story drives a Manager whose loop does not run.
type story struct {
	t       *testing.T
	began   time.Time
	cfg     Config
	sources []Source
	m       *Manager
	queried []string // the names of the sources, since the last view of them
	out     strings.Builder
}

var shortAddrs = strings.NewReplacer("10.0.0.", "", "[fd00::", "v", "]:7827", "", ":7827", "")

func longAddr(short string) string {
	if n, isV6 := strings.CutPrefix(short, "v"); isV6 {
		return "[fd00::" + n + "]:7827"
	}
	if _, err := strconv.Atoi(short); err != nil {
		return short // a key, or an invalid address
	}
	return "10.0.0." + short + ":7827"
}

func longAddrs(short []string) (addrs []string) {
	for _, a := range short {
		addrs = append(addrs, longAddr(a))
	}
	return addrs
}

func (s *story) do(words []string) {
	verb, args := words[0], words[1:]
	switch verb {
	case "source":
		s.addSource(args[0], args[1:])
	case "limit":
		limits := map[string]*int{"candidates": &s.cfg.CandidatesMax, "contacts": &s.cfg.ContactsMax}
		*limits[args[0]], _ = strconv.Atoi(args[1]) // the output shows a mistake
	default:
		s.start()
		s.step(verb, args)
	}
}

func (s *story) addSource(name string, flags []string) {
	has := func(flag string) bool { return slices.Contains(flags, flag) }
	source := Source{
		Name: name, SelfOptional: has("seeds"), Costly: has("costly"), Watches: has("watches"),
		RequiresHosts: has("requires-hosts"),
	}
	if !has("unqueried") {
		source.Refresh = func() { s.queried = append(s.queried, name) }
	}
	for _, removal := range []Removal{RemoveNever, RemoveSource} {
		if has(string(removal)) {
			source.Removal = removal
		}
	}
	s.sources = append(s.sources, source)
}

func (s *story) start() {
	if s.m != nil {
		return
	}
	if s.sources == nil {
		s.addSource("dns", nil)
	}
	s.cfg.Self = "self"
	s.cfg.SelfAddrs = []string{longAddr("1")}
	m, err := New(s.sources, s.cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		s.t.Fatal(err)
	}
	s.m = m
}

func (s *story) step(verb string, args []string) {
	switch m := s.m; verb {
	case "recall":
		for _, a := range longAddrs(args) {
			m.Recall([][]string{{a}})
		}
	case "up":
		m.Up(args[0], longAddrs(args[1:]))
	case "down":
		m.Down(args[0])
	case "left":
		m.Left(args[0])
	case "reach":
		m.Dialed(longAddr(args[0]), args[1], nil)
	case "miss":
		m.Dialed(longAddr(args[0]), "", errors.New("refused"))
	case "own":
		m.Own(longAddr(args[0]))
	case "own-host":
		m.OwnHost(args[0])
	case "refresh":
		map[string]func(){"inventory": m.RefreshInventory, "seeds": m.RefreshLostSeeds}[args[0]]()
	case "wait":
		wait(s.duration(args[0]))
		m.change(func(now time.Time) { m.registry.tick(now) })
	case "idle":
		wait(s.duration(args[0]))
	case "show":
		s.show(args[0], args[1:])
	default:
		source := slices.IndexFunc(s.sources, func(source Source) bool { return source.Name == verb })
		if source < 0 {
			s.t.Fatalf("unknown step %q", verb)
		}
		s.report(sink{m, source}, args[0], args[1:])
	}
}

func (s *story) report(to Sink, verb string, args []string) {
	cands, hosts := s.parse(args)
	switch verb {
	case "lists":
		to.Observe(Complete{Candidates: cands, Hosts: hosts})
	case "adds", "samples", "guesses", "truncates":
		to.Observe(Partial{
			Candidates: cands, Hosts: hosts,
			Sample: verb != "adds", Unproven: verb == "guesses", Truncated: verb == "truncates",
		})
	case "withdraws":
		to.Observe(Delta{Withdrawn: longAddrs(args)})
	case "fails":
		class := Unavailable
		if slices.Contains(args, "not-found") {
			class = NotFound
		}
		to.Fail(Classed(class, "no result"))
	case "cannot-resolve":
		to.Fail(&unresolvedError{Classed(NotFound, "no such host"), hosts})
	default:
		s.t.Fatalf("unknown report %q", verb)
	}
}

func (s *story) parse(words []string) (cands []Candidate, hosts []HostEntry) {
	for _, word := range words {
		parts := strings.Split(word, "/")
		key, addrs, hasAddrs := strings.Cut(parts[0], "=")
		c := Candidate{Key: longAddr(key), Addrs: []string{longAddr(key)}}
		if hasAddrs {
			c.Addrs = longAddrs(strings.Split(addrs, "+"))
		}
		if name, isHost := strings.CutPrefix(key, "@"); isHost {
			h := HostEntry{}
			h.Name, h.Addressless = strings.CutSuffix(name, "!")
			if hasAddrs {
				h.Keys = c.Addrs
			}
			hosts = append(hosts, h)
			continue
		}
		for _, option := range parts[1:] {
			s.setOption(&c, option)
		}
		cands = append(cands, c)
	}
	return cands, hosts
}

func (s *story) setOption(c *Candidate, option string) {
	switch name, value, _ := strings.Cut(option, ":"); name {
	case "terminating":
		c.Terminating = Yes
	case "unready":
		c.Serving = No
	case "host":
		c.Host = value
	case "expires":
		c.Expires = time.Now().Add(s.duration(value))
	default:
		s.t.Fatalf("unknown option %q", option)
	}
}

func (s *story) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return d
}

// print writes one line of the output.
func (s *story) print(view string, items []string) {
	if len(items) == 0 {
		items = []string{"none"}
	}
	fmt.Fprintf(&s.out, "%s: %s\n", view, strings.Join(items, "; "))
}
