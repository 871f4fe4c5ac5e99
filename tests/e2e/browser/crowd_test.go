package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/performance"
	"github.com/chromedp/chromedp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/starlingmesh/starling/node/health"
	"github.com/starlingmesh/starling/node/page"
	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// hostile would run a script if the page used it as markup.
const hostile = `<img src=x onerror="document.title='attacked'">`

// crowd is a node that knows many members. In each second, some of them change.
type crowd struct {
	size int

	mu    sync.Mutex // guards the rest
	looks int
}

func (c *crowd) name(i int) string {
	if i == 3 {
		return hostile
	}
	return fmt.Sprintf("cart-%d", i)
}

func (c *crowd) Ask(context.Context) (*starlingv1.MulticallResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &starlingv1.MulticallResponse{}
	for i := range c.size {
		r.Verdicts = append(r.Verdicts, &starlingv1.NodeVerdict{
			NodeId: fmt.Sprintf("%032x", i), Name: c.name(i), Verdict: "replied", ElapsedSeconds: float64(2+(i*7+c.looks*5)%40) / 1000,
			Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: stats(i)}},
		})
	}
	return r, nil
}

// stats returns the statistics of a member. One of them has a problem.
func stats(i int) []byte {
	s := health.Stats{Uptime: 1000, Memory: 30 << 20}
	if i == 42 {
		s.Problems = []string{"certificate: expires in 3 days, on 2027-01-01"}
	}
	text, err := json.Marshal(s)
	if err != nil {
		panic(err)
	}
	return text
}

func (c *crowd) List(context.Context) *page.Lists {
	l := &page.Lists{Topics: &starlingv1.ListTopicsResponse{Subscriptions: 100_000, Truncated: true, Incomplete: "topics are missing from " + hostile}}
	for i := range 50 {
		rate := 5000 / float64(1+i*i)
		l.Topics.Topics = append(l.Topics.Topics, &starlingv1.Topic{
			Name: c.name(i), Subscribers: 9, NodeCount: 7, Nodes: []string{"cart-1", "cart-2", "cart-4"},
			PublishedPerSecond: rate, ReceivedPerSecond: 9 * rate, DroppedPerSecond: float64(max(0, 12-12*i)),
		})
	}
	for i := range 200 {
		l.Buckets = append(l.Buckets, &starlingv1.Bucket{Name: c.name(i), Policy: "lww", Entries: uint32(20_000 / (i + 1)), Bytes: uint64(3 << 20 / (i + 1))})
	}
	return l
}

func (c *crowd) Look(context.Context, page.Poll) (*page.View, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.looks++
	v := &page.View{Cluster: "shop-production", Status: &starlingv1.GetStatusResponse{Alive: uint32(c.size), Version: "1.0.0", Self: &starlingv1.Member{Name: "cart-0"}}}
	v.Unreached = [][2]string{{fmt.Sprintf("%032x", 1), fmt.Sprintf("%032x", 2)}}
	for i := range c.size {
		m := &starlingv1.MemberEvidence{
			Member: &starlingv1.Member{
				NodeId: fmt.Sprintf("%032x", i), Name: c.name(i), Status: "alive", Version: "v0.11.0-dev+9d82e0d8",
				Zone: fmt.Sprintf("eu-%c", 'a'+i%3), Self: i == 0, Linked: i%83 == 1,
				Addresses: []string{fmt.Sprintf("10.1.%d.%d:7827", i/256, i%256)}, Handlers: []string{"cache.clear", "config.reload"},
			},
			Since: timestamppb.New(time.Now().Add(-time.Duration(i) * time.Minute).Truncate(time.Hour)),
		}
		if i%100 == c.looks%100 { // 5 of 500 in each second
			m.Member.Status, m.Reason, m.ReportedDownBy = "suspect", "reported down by cart-7, cart-12", []string{"cart-7", "cart-12"}
		}
		if i%170 == 150 {
			m.Member.Status, m.Reason, m.Since = "down", "reported down by cart-7, cart-12, cart-31", timestamppb.New(time.Unix(time.Now().Unix()/600*600, 0))
		}
		v.Members = append(v.Members, m)
	}
	return v, nil
}

// call adds a call to all members to the page.
func (c *crowd) call(p *page.Page, ref uint64) {
	s := rpc.Step{Type: rpc.CallRequested, Ref: ref, Kind: "multicall", Method: "cache.clear", Start: time.Now()}
	p.Calls.Observe(&s)
	s.Type, s.Targets = rpc.CallStarted, c.size
	p.Calls.Observe(&s)
	for i := range c.size {
		r := rpc.Step{Type: rpc.CallResult, Ref: ref, Name: c.name(i), Verdict: "replied", Elapsed: time.Duration(1+i*7%31) * time.Millisecond}
		if i%170 == 150 {
			r.Verdict, r.Executed, r.Reason, r.Elapsed = "unreachable", "maybe", hostile, 31*time.Millisecond
		}
		p.Calls.Observe(&r)
	}
	s.Type = rpc.CallEnded
	p.Calls.Observe(&s)
}

// servePage opens the page of a fake node, and returns its address.
func servePage(t *testing.T, n page.Node) (*page.Page, string) {
	t.Helper()
	p := page.New(n, slog.New(slog.DiscardHandler))
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { _ = p.Run(t.Context()) })
	url, err := p.Open(t.Context(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return p, url
}

func TestThePageIsSmoothWith500MembersAndShowsHostileTextAsText(t *testing.T) {
	c := &crowd{size: 500}
	p, url := servePage(t, c)
	b := visit(t, url)
	b.shows("#problems", "3 members are down")
	b.shows("#problems", "cart-42: certificate: expires in 3 days")
	b.shows("#connections-text", "1 failed connection.")
	for i := range uint64(3) {
		c.call(p, i+1)
		b.wait(fmt.Sprintf("document.querySelectorAll('.call').length === %d", i+1))
	}
	b.shows("#topics table", hostile)
	b.shows("#topics-missing", hostile)
	b.shows("#topics-text", "100,000 subscriptions; these are the 50 busiest")
	b.shows("#buckets table", hostile)
	b.shows("#buckets-text", "200 buckets on this node; these are the 50 largest")
	b.wait(`[...document.querySelectorAll('td.version')].every((cell) => {
		const text = document.createRange();
		text.selectNodeContents(cell);
		return text.getClientRects().length === 1 && cell.scrollWidth <= cell.clientWidth;
	})`) // each version is whole, and on one line
	b.picture("crowd")
	b.press("#topics button", "Show 50 topics")
	b.wait("document.querySelectorAll('#topics tbody').length === 50")
	b.press(".call", "cache.clear")
	b.shows(".results", hostile)
	b.press("#more-members", "Show 100 more of 500 members")
	b.wait("document.querySelectorAll('#members tbody').length === 115")
	b.shows("#members table", hostile)
	if images := b.eval("document.images.length"); images != "0" {
		t.Errorf("the page has %s images, so that a name became markup", images)
	}

	// CPU time does not depend on what else the machine does. A person notices a delay of 100 ms.
	const updates = 8
	ticks := performance.EnableParams{TimeDomain: "threadTicks"}
	if _, err := chromedp.Call(b.devTools().ctx, performance.Enable, ticks); err != nil {
		t.Fatal(err)
	}
	shown := b.eval("performance.getEntriesByName('update').length")
	before := b.busy()
	b.wait(fmt.Sprintf("performance.getEntriesByName('update').length >= %s + %d", shown, updates))
	each := (b.busy() - before) / updates
	t.Logf("with 500 members, an update of the page takes %v of CPU time", each.Round(time.Millisecond/10))
	if each > time.Second/2 {
		t.Errorf("an update takes %v of CPU time", each)
	}
}

// busy returns the CPU time that the page has used for scripts, layout and drawing.
func (b *tab) busy() time.Duration {
	b.t.Helper()
	r, err := chromedp.Call(b.devTools().ctx, performance.GetMetrics, cdp.Empty{})
	if err != nil {
		b.t.Fatal(err)
	}
	for _, m := range r.Metrics {
		if m.Name == "TaskDuration" {
			return time.Duration(m.Value * float64(time.Second))
		}
	}
	b.t.Fatal("the browser does not measure TaskDuration")
	return 0
}
