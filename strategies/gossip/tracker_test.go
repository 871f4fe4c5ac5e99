package gossip

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/discovery"
)

const shopMark = "mark-of-shop"

func newMember(name, addr string, status serf.MemberStatus) serf.Member {
	return serf.Member{Name: name, Status: status, Tags: map[string]string{tagCluster: shopMark, tagNode: "id-" + name, tagAddrs: addr, tagZone: "z1"}}
}

func summary(c changes) string {
	var words []string
	for _, cand := range c.changed {
		w := "+" + cand.Key
		if cand.Ready == discovery.No {
			w += "!"
		}
		if cand.Terminating == discovery.Yes {
			w += "?"
		}
		words = append(words, w)
	}
	for _, k := range c.withdrawn {
		words = append(words, "-"+k)
	}
	return strings.Join(words, " ")
}

func TestManyMembersCauseOneWarning(t *testing.T) {
	var log strings.Builder
	g := &Gossip{log: slog.New(slog.NewTextHandler(&log, nil))}
	for i, step := range []struct{ members, lines int }{
		{1000, 0}, {1001, 1}, {5000, 1}, {1000, 1}, {1001, 1}, {900, 1}, {1001, 2},
	} {
		g.warnAboutTraffic(step.members)
		if lines := strings.Count(log.String(), "set leave_after"); lines != step.lines {
			t.Errorf("step %d, %d members: %d warnings so far, want %d", i+1, step.members, lines, step.lines)
		}
	}
	if !strings.Contains(log.String(), "members=1001") {
		t.Error("the warning does not contain the number of members")
	}
}

// Each step is a list of members and the changes that follow from it.
func TestChangesOfTheMembers(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	tr := tracker{mark: shopMark, forgetAfter: time.Hour, known: map[string]known{}}
	a := func(s serf.MemberStatus) serf.Member { return newMember("a", "10.0.0.1:1", s) }
	b := func(s serf.MemberStatus) serf.Member { return newMember("b", "10.0.0.2:1,[fd00::2]:1", s) }
	again := func(s serf.MemberStatus) serf.Member { return newMember("a2", "10.0.0.1:1", s) }
	leavingAsFailed := newMember("c", "10.0.0.3:1", serf.StatusFailed)
	leavingAsFailed.Tags[tagLeft] = "1"
	const alive, failed, leaving, left = serf.StatusAlive, serf.StatusFailed, serf.StatusLeaving, serf.StatusLeft
	for i, step := range []struct {
		session int
		after   time.Duration
		members []serf.Member
		want    string
	}{
		{1, 0, []serf.Member{a(alive), b(alive)}, "+10.0.0.1:1 +10.0.0.2:1"},
		{1, 0, []serf.Member{a(alive), b(alive)}, ""},
		{1, 0, []serf.Member{a(failed), b(alive)}, "+10.0.0.1:1!"},              // not withdrawn
		{1, 0, []serf.Member{a(failed), again(alive), b(alive)}, "+10.0.0.1:1"}, // restarted with the same address
		{1, 0, []serf.Member{again(alive), b(leaving)}, "+10.0.0.2:1?"},         // the failed one is removed from the list
		{1, 0, []serf.Member{again(alive), b(left)}, "-10.0.0.2:1"},             // has left
		{1, 0, []serf.Member{again(alive), b(alive)}, "+10.0.0.2:1"},            // joins again
		{1, 0, []serf.Member{again(alive)}, "-10.0.0.2:1"},                      // removed from the list
		{1, 0, []serf.Member{again(alive), b(alive)}, "+10.0.0.2:1"},
		{2, 0, []serf.Member{again(alive)}, ""},                      // a new session does not know it yet
		{2, 59 * time.Minute, []serf.Member{again(alive)}, ""},       // perhaps behind a partition
		{2, time.Minute, []serf.Member{again(alive)}, "-10.0.0.2:1"}, // forgotten
		{3, 0, []serf.Member{again(left)}, "-10.0.0.1:1"},            // the new session learns that it has left
		{3, 0, []serf.Member{a(failed), again(failed)}, "+10.0.0.1:1!"},
		{3, 0, []serf.Member{newMember("c", "10.0.0.3:1", alive)}, "+10.0.0.3:1 -10.0.0.1:1"},
		{3, 0, []serf.Member{leavingAsFailed}, "-10.0.0.3:1"}, // Serf has missed that it left
	} {
		now = now.Add(step.after)
		if got := summary(tr.compare(now, step.session, step.members)); got != step.want {
			t.Errorf("step %d: got %q, want %q", i+1, got, step.want)
		}
	}
}

func TestOtherMembersAreSkipped(t *testing.T) {
	tr := tracker{mark: shopMark, forgetAfter: time.Hour, known: map[string]known{}}
	agent := serf.Member{Name: "agent", Status: serf.StatusAlive, Tags: map[string]string{"role": "web"}}
	other := newMember("other", "10.0.0.1:1", serf.StatusAlive)
	other.Tags[tagCluster] = "mark-of-market"
	c := tr.compare(time.Now(), 1, []serf.Member{agent, other, newMember("bad", "nowhere", serf.StatusAlive), newMember("none", "", serf.StatusAlive)})
	if len(c.all) > 0 || c.alive > 0 {
		t.Errorf("candidates: %v", c.all)
	}
	if got := fmt.Sprint(c.skipped); !strings.Contains(got, "another user of Serf") || !strings.Contains(got, "another cluster") || len(c.skipped) != 4 {
		t.Errorf("skipped: %s", got)
	}
}

func TestTheSizeOfTagsIsLimited(t *testing.T) {
	self := discovery.Sidecar{Cluster: "c", ID: strings.Repeat("f", 32), Zone: "eu-1a"}
	var addrs []string
	for i := range 16 {
		addrs = append(addrs, fmt.Sprintf("[fd00:1234:5678:9abc:def0:1234:5678:%x]:65535", i+4096))
	}
	got, err := newTags(markOf("c"), self, addrs)
	if err != nil {
		t.Fatal(err)
	}
	size := 0
	for k, v := range got {
		size += len(k) + len(v)
	}
	if n := strings.Count(got[tagAddrs], ","); size > tagsMax || n < 6 {
		t.Errorf("%d bytes, %d addresses", size, n+1)
	}
	self.Zone = strings.Repeat("z", 480)
	if _, err := newTags(markOf("c"), self, addrs); err == nil || !strings.Contains(err.Error(), "zone") {
		t.Errorf("zone without room for an address: %v", err)
	}
}

func TestOfTwoMembersWithOneAddressTheLiveOneWinsAndThenTheGreaterName(t *testing.T) {
	const alive, failed = serf.StatusAlive, serf.StatusFailed
	for _, c := range []struct {
		a, b  serf.MemberStatus
		want  string
		alive int
	}{{alive, failed, "a", 1}, {alive, alive, "b", 1}, {failed, failed, "b", 0}} {
		a, b := newMember("a", "10.0.0.1:1", c.a), newMember("b", "10.0.0.1:1", c.b)
		for _, members := range [][]serf.Member{{a, b}, {b, a}} {
			got := (&tracker{mark: shopMark, known: map[string]known{}}).compare(time.Now(), 1, members)
			if got.all[0].Host != c.want || got.members != 1 || got.alive != c.alive {
				t.Errorf("%+v: got %+v", c, got)
			}
		}
	}
}

func TestOnlySomeSkippedMembersAreShownAndNoneThatHasLeft(t *testing.T) {
	members := append([]serf.Member{{Name: "left", Status: serf.StatusLeft}}, make([]serf.Member, skippedMax+1)...)

	got := (&tracker{}).compare(time.Now(), 1, members).skipped

	if len(got) != skippedMax || got[0].What == "left" {
		t.Errorf("%d are shown, the first is %v", len(got), got[0])
	}
}

func TestTheIDAndTheZoneBecomeLabelsIfTheNodeHasThem(t *testing.T) {
	addrs := []string{"10.0.0.1:1"}
	for want, self := range map[string]discovery.Sidecar{
		"4 map[node_id:a zone:z]": {ID: "a", Zone: "z"}, "3 map[node_id:a]": {ID: "a"}, "0 map[]": {Zone: "z"},
	} {
		tags, err := newTags(shopMark, self, addrs)
		if got := fmt.Sprint(len(tags), candidate(serf.Member{Tags: tags}, addrs).Labels); got != want || err != nil {
			t.Errorf("got %s (%v), want these tags and labels: %s", got, err, want)
		}
	}
}
