package delegate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/rendezvous"
)

// ranked has the IDs of some nodes, in the order in which they watch.
var ranked = func() (ids []string) {
	for i := range allWatchMax + 1 {
		ids = append(ids, fmt.Sprint("node-", i))
	}
	slices.SortFunc(ids, func(a, b string) int { return cmp.Compare(rendezvous.Rank(b), rendezvous.Rank(a)) })
	return ids
}()

// stage is the world of one node. It is its relay and its watch.
type stage struct {
	self  string
	local chan Update
	pods  table // of the other nodes

	mu      sync.Mutex // guards the rest
	members []string
	receive func(string, []byte)
	events  []string
}

func (s *stage) Self() string { return s.self }

func (s *stage) Members() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.members
}

func (s *stage) note(words ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.events = append(s.events, strings.Join(words, " "))
}

func (s *stage) Join(_ string, receive func(string, []byte)) (send func([]byte), leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.receive = receive
	send = func(data []byte) {
		m, _ := decode(data) // an error would show as an empty message
		words := keysOf(m.Candidates)
		for _, key := range m.Removed {
			words = append(words, "-"+key)
		}
		if m.Err != "" {
			words = append(words, "!")
		}
		s.note(fmt.Sprint("send", words))
	}
	return send, func() { s.note("leave") }
}

func keysOf(pods []discovery.Candidate) (keys []string) {
	if len(pods) > 100 {
		return []string{strconv.Itoa(len(pods))}
	}
	for _, c := range pods {
		keys = append(keys, c.Key)
	}
	return keys
}

func (s *stage) watch(ctx context.Context, report func(Update)) {
	s.note("watch")
	for {
		select {
		case u := <-s.local:
			report(u)
		case <-ctx.Done():
			report(Update{Err: ctx.Err()}) // it comes too late, and must not block
			time.Sleep(time.Nanosecond)
			s.note("stop")
			return
		}
	}
}

func (s *stage) report(u Update) {
	words := keysOf(u.Candidates)
	if u.Err != nil {
		words = append(words, "!")
	}
	if u.Changed != nil {
		words = append(words, "changed="+strings.Join(u.Changed, ","))
	}
	s.note(fmt.Sprint("report", words))
}

// messageOf returns a message for words such as "v2 a -b !": a version, a pod, a removed pod and an error. A number
// stands for that number of pods.
func messageOf(words []string) (m message) {
	for _, word := range words {
		n, _ := strconv.Atoi(strings.TrimPrefix(word, "v"))
		switch {
		case word == "!":
			m.Err = "broken"
		case word[0] == 'v':
			m.Version = uint64(n)
		case word[0] == '-':
			m.Removed = append(m.Removed, word[1:])
		case n == 0:
			m.Candidates = append(m.Candidates, discovery.Candidate{Key: word})
		default:
			for i := range n {
				m.Candidates = append(m.Candidates, pod(i))
			}
		}
	}
	return m
}

// do performs a step:
//
//	members N       the cluster has the first N nodes
//	local WORDS     the node's watch reports all pods; messageOf explains the words
//	from N WORDS    a message of node N arrives; "lost" is for one that does not
//	garbage N       node N sends something else than a message
//	DURATION [N...] time passes, in which these nodes send a heartbeat every second
func (s *stage) do(words []string) {
	number := func(word string) int {
		n, _ := strconv.Atoi(word)
		return n
	}
	s.mu.Lock()
	receive := s.receive
	s.mu.Unlock()
	switch words[0] {
	case "members":
		s.mu.Lock()
		defer s.mu.Unlock()
		s.members = slices.Clone(ranked[:number(words[1])])
		slices.Reverse(s.members) // the node must sort them
	case "local":
		m := messageOf(words[1:])
		u := Update{Version: m.Version, Candidates: m.Candidates}
		if m.Err != "" {
			u.Err = errors.New(m.Err)
		}
		s.local <- u
	case "from", "lost":
		m := messageOf(words[2:])
		s.pods.apply(time.Now(), m.Version, m.Candidates, m.Removed)
		m.Hash = s.pods.hash()
		if words[0] == "from" {
			receive(ranked[number(words[1])], m.encode())
		}
	case "garbage":
		receive(ranked[number(words[1])], []byte("garbage"))
	default:
		beat := (&message{Hash: s.pods.hash()}).encode()
		for left, _ := time.ParseDuration(words[0]); left > 0; left -= time.Second {
			for _, sender := range words[1:] {
				receive(ranked[number(sender)], beat)
			}
			time.Sleep(min(left, time.Second))
		}
	}
}

// tell checks a story about the node with a place in the order. Each line has a step, and after "=>" what the node
// does. Heartbeats have random times, so they count only in lines that expect one, or that end with "quiet".
func tell(t *testing.T, place, watchers, members int, story string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &stage{self: ranked[place], local: make(chan Update), pods: table{}}
		s.do([]string{"members", strconv.Itoa(members)})
		ctx, cancel := context.WithCancel(t.Context())
		w := Watch{Relay: s, Watchers: watchers, Log: slog.New(slog.DiscardHandler), Run: s.watch}
		var running sync.WaitGroup
		running.Go(func() { w.RunDelegated(ctx, s.report) })
		defer running.Wait()
		defer cancel()
		for line := range strings.Lines(strings.TrimSpace(story)) {
			step, want, _ := strings.Cut(line, "=>")
			synctest.Wait()
			if words := strings.Fields(step); words[0] == "end" {
				cancel()
				running.Wait()
			} else {
				s.do(words)
			}
			time.Sleep(time.Microsecond)
			synctest.Wait()
			s.want(t, strings.TrimSpace(step), strings.TrimSpace(want))
		}
	})
}

func (s *stage) want(t *testing.T, step, want string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	const heartbeat = "send[]"
	if !strings.Contains(want, heartbeat) && !strings.HasSuffix(want, "quiet") {
		s.events = slices.DeleteFunc(s.events, func(e string) bool { return e == heartbeat })
	}
	if got := strings.Join(s.events, " "); got != strings.TrimSpace(strings.TrimSuffix(want, "quiet")) {
		t.Errorf("%s: got %q, want %q", step, got, want)
	}
	s.events = nil
}

func TestANodeWatchesUntilItsPodsAreThoseOfAWatcher(t *testing.T) {
	tell(t, 1, 1, 2, `
		from 0       => watch
		from 0 v2 b  =>
		1s           =>
		local v1 a   => report[a]
		from 0       =>
		from 0 v3 -a => stop report[b]
		end          => leave`)
}

func TestAFailureOfTheOwnWatchEndsWhenTheWatchersTakeOver(t *testing.T) {
	tell(t, 1, 1, 2, `
		local v1 a   => watch report[a]
		local v1 a ! => report[a !]
		from 0 v1 a  => stop report[a]`)
}

func TestTheEndStopsTheWatchBeforeTheNodeLeaves(t *testing.T) {
	tell(t, 0, 1, 2, `
		1s  => watch quiet
		end => stop leave`)
}

func TestReceivedChangesAreCollectedAndNamed(t *testing.T) {
	tell(t, 1, 1, 2, `
		local v1 a b d  => watch report[a b d]
		from 0 v1 a b d => stop report[a b d]
		3s 0            =>
		from 0 v2 c     =>
		10ms            =>
		from 0 v3 c -b  =>
		11ms            => report[a c d changed=b,c]
		from 0 v4 -a    =>
		1s              => report[c d changed=a]`)
}

func TestANodeThatMissedAMessageWatchesAgainAndThenReportsAllPods(t *testing.T) {
	tell(t, 1, 1, 2, `
		local v1 a   => watch report[a]
		from 0 v1 a  => stop report[a]
		lost 0 v2 b  =>
		13s 0        =>
		18s 0        => watch
		local v2 a b => report[a b]
		from 0 v3 c  => stop report[a b c]`)
}

func TestAllNodesWatchAgainWhenTheClusterShrinks(t *testing.T) {
	tell(t, 2, 2, 3, `
		local v1    => watch report[]
		from 0      => stop report[]
		members 1   =>
		1s          => watch quiet
		local v2 a  => report[a] quiet
		members 2   =>
		1s 0 1      => stop report[a]`)
}

func TestTheNextNodesTakeOverWhenFewerThanTwoWatchersRespond(t *testing.T) {
	tell(t, 3, 3, 5, `
		local v1 => watch report[]
		from 0   => stop report[]
		20s 0 2  =>
		8s 0     =>
		2s 0     => watch
		from 1   => stop report[]`)
}

func TestEachLaterGroupWaitsLongerAndHearsOnlyTheGroupsBeforeIt(t *testing.T) {
	tell(t, 5, 2, 6, `
		local v1  => watch report[]
		from 4    => stop report[]
		10s 0 4   =>
		members 7 =>
		4s 0 4    =>
		2s 0 4    => watch`)
}

func TestGarbageIsNoSignOfLife(t *testing.T) {
	tell(t, 1, 1, 2, `
		local v1  => watch report[]
		from 0    => stop report[]
		9s        =>
		garbage 0 =>
		2s        => watch`)
}

func TestAWatcherSendsHeartbeatsAndItsErrorAtOnce(t *testing.T) {
	tell(t, 0, 1, 2, `
		10s          => watch quiet
		local v1 a   => report[a] send[]
		3s           => quiet
		2s           => send[]
		local v1 a ! => report[a !] send[!]
		local v2 b   => report[b] send[b -a]`)
}

func TestALaterWatcherSendsOnlyWhatTheEarlierOnesHaveNotSent(t *testing.T) {
	tell(t, 2, 3, 4, `
		local v1         => watch report[]
		local v2 a       => report[a]
		150ms            =>
		local v3 a b     => report[a b]
		from 0           =>
		51ms             => send[a b]
		local v5 a b c d => report[a b c d]
		150ms            =>
		from 0 v4 c      =>
		150ms            =>
		51ms             => send[d]`)
}

func TestAWatcherThatIsRelievedSendsNothingMore(t *testing.T) {
	tell(t, 3, 2, 4, `
		local v1    => watch report[]
		11s         =>
		local v2 a  => report[a]
		from 0      =>
		from 1      => stop report[]
		from 0 v2 a =>
		9s 0 1      => report[a] quiet`)
}

func TestANodeThatTakesOverWaitsOnlyForThoseOfItsGroup(t *testing.T) {
	tell(t, 3, 2, 4, `
		local v1   => watch report[]
		11s        =>
		local v2 a => report[a]
		101ms      => send[a]`)
}

func TestAWatcherCollectsNoChangesOfOthersForAReport(t *testing.T) {
	n := &node{table: table{}, heard: map[string]heard{}, stop: func() {}}

	n.receive(time.Now(), messageOf([]string{"a", "-b"}))

	if len(n.changed) > 0 || !n.publishAt.IsZero() {
		t.Errorf("it keeps %v, which no report would clear, or plans to send at %v", n.changed, n.publishAt)
	}
}

func TestManyChangesAreSentInSeveralMessages(t *testing.T) {
	tell(t, 0, 1, 2, `
		local v1 a    => watch report[a]
		local v2 1200 => report[1200] send[1000 -a] send[200]`)
}

func TestANodeFailsOnlyWhileNoWatcherWorks(t *testing.T) {
	tell(t, 2, 2, 3, `
		local v1 => watch report[]
		from 0   => stop report[]
		from 1 ! =>
		8s 0     =>
		from 1 ! =>
		from 0 ! =>
		1s       => report[!]
		2s       =>
		1s 1     => report[]`)
}

func TestTheErrorOfTheWatchersCountsOnceTheOthersAreSilent(t *testing.T) {
	now := time.Now()
	ago := func(seconds time.Duration) time.Time { return now.Add(-seconds * time.Second) }
	for want, c := range map[string]map[string]heard{
		"<nil>":            {"a": {ago(9), ""}, "b": {now, "broken"}},
		"failed: broken":   {"a": {ago(10), ""}, "b": {now, "broken"}, "c": {ago(10), ""}},
		"received nothing": {"a": {ago(30), ""}},
		"nil":              {"a": {ago(29), ""}},
	} {
		for range 20 { // the order of a map is random
			if err := (&node{heard: c}).watchersErr(now); !strings.Contains(fmt.Sprint(err), want) {
				t.Fatalf("%v: got %v, want %s", c, err, want)
			}
		}
	}
}

func TestANodeForgetsSilentSendersAndRemovedPods(t *testing.T) {
	began := time.Now()
	n := &node{Relay: &stage{}, table: table{}, heard: map[string]heard{"a": {at: began}}, stop: func() {}}
	n.table.apply(began, 1, []discovery.Candidate{pod(1)}, []string{"removed"})
	for _, step := range []struct {
		after          time.Duration
		senders, known int
	}{{silentAfter, 1, 2}, {silentAfter + time.Second, 0, 2}, {removedFor, 0, 1}} {
		n.step(t.Context(), began.Add(step.after))
		if len(n.heard) != step.senders || len(n.table) != step.known {
			t.Errorf("after %v, it has %v and %v", step.after, n.heard, n.table)
		}
	}
}
