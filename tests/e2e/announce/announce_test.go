package announce

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/tests/clustertest"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

func TestMain(m *testing.M) {
	if err := netns.Prepare(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	clustertest.Main(m)
}

const (
	found = 5 * time.Second  // until nodes have found each other
	heal  = 11 * time.Second // after the network works again
)

// segment consists of hosts at one switch, with one node each.
type segment struct {
	t     *testing.T
	hosts map[string]*netns.Host
	opts  localcluster.Options
}

// newSegment returns a segment. source contains further options of the source. The last nodes, whose number is otherKeys, have another
// key.
func newSegment(t *testing.T, nodes, otherKeys int, source string) *segment {
	t.Helper()
	n := netns.New(t)
	n.Switch("hall")
	s := &segment{t: t, hosts: map[string]*netns.Host{}}
	for i := 1; i <= nodes; i++ {
		name := fmt.Sprintf("node-%d", i)
		s.hosts[name] = n.Host(name, "hall", fmt.Sprintf("10.77.0.%d/24", i), fmt.Sprintf("fd77::%d/64", i))
	}
	other := keys.New().Reveal()
	s.opts = localcluster.Options{
		Nodes: nodes, NoApps: true,
		Wrap: func(name string) []string { return s.hosts[name].Enter() },
		Change: func(name string, c *localcluster.Settings) {
			i, err := strconv.Atoi(strings.TrimPrefix(name, "node-"))
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			c.Listen = fmt.Sprintf("'10.77.0.%d:7827'", i)
			if strings.Contains(source, "ipv6") {
				c.Listen = fmt.Sprintf("'[fd77::%d]:7827'", i)
			}
			c.Sources = "[{kind: announce, every: 1s" + source + "}]"
			c.ExtraYAML = clustertest.HTTP
			if i > nodes-otherKeys {
				c.Security = fmt.Sprintf("{key: %s}", other)
			}
		},
	}
	return s
}

var probesAddr = regexp.MustCompile(`msg="serving probes and metrics over HTTP" addr=(\S+)`)

// metric returns a metric of a node.
func (s *segment) metric(b *localcluster.Node, name string) float64 {
	s.t.Helper()
	log, err := os.ReadFile(b.LogFile())
	if err != nil {
		s.t.Fatal(err)
	}
	at := probesAddr.FindAllSubmatch(log, -1)
	if at == nil {
		s.t.Fatalf("the log of %s does not contain the address of its metrics:\n%s", b.Name, log)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
		err = s.hosts[b.Name].Do(func() (err error) {
			conn, err = (&net.Dialer{}).DialContext(ctx, network, addr)
			return err
		})
		return conn, err
	}}}
	res, err := client.Get("http://" + string(at[len(at)-1][1]) + "/metrics")
	if err != nil {
		s.t.Fatalf("%s: %v", b.Name, err)
	}
	defer func() { _ = res.Body.Close() }()
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if text, ok := strings.CutPrefix(lines.Text(), name+" "); ok {
			v, err := strconv.ParseFloat(text, 64)
			if err != nil {
				s.t.Fatal(err)
			}
			return v
		}
	}
	return 0
}

func (s *segment) counter(b *localcluster.Node, what string) float64 {
	return s.metric(b, fmt.Sprintf(`starling_discovery_strategy_total{source="announce",what=%q}`, what))
}

func (s *segment) candidates(b *localcluster.Node) float64 {
	return s.metric(b, `starling_discovery_candidates{source="announce"}`)
}

func TestNodesFindEachOtherWithoutAContact(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"multicast", "broadcast"} {
		for _, family := range []string{"ipv4", "ipv6"} {
			t.Run(mode+"/"+family, func(t *testing.T) {
				t.Parallel()
				s := newSegment(t, 4, 0, fmt.Sprintf(", mode: %s, family: %s", mode, family))
				began := time.Now()
				w := clustertest.Start(t, s.opts)
				w.LogDuration("four are one cluster", began, found)
				w.Await("each hears the three others", found, func() error {
					for _, b := range w.Nodes() {
						if got := s.candidates(b); got != 3 {
							return fmt.Errorf("%s has %v", b.Name, got)
						}
					}
					return nil
				})
			})
		}
	}
}

func TestNodesWithAnotherKeyAreIgnoredAndCounted(t *testing.T) {
	t.Parallel()
	s := newSegment(t, 5, 1, "")
	w := clustertest.New(t, s.opts)
	if err := w.Start(w.WaitContext(found)); err != nil {
		t.Fatal(err)
	}
	for _, b := range w.Nodes() {
		w.Serve(b, localcluster.EchoMethod, clustertest.Echo)
	}
	other := w.Node(5)
	w.Await("four are one cluster", found, func() error { return w.Complete(4, other) })
	w.Await("the packets of the node with another key are counted", found, func() error {
		for _, b := range w.Except(other) {
			if got := s.counter(b, "unopened"); got < 3 {
				return fmt.Errorf("%s has counted %v", b.Name, got)
			}
			if got := s.candidates(b); got != 3 {
				return fmt.Errorf("%s has %v candidates", b.Name, got)
			}
		}
		return nil
	})
	if got := s.candidates(other); got != 0 {
		t.Errorf("the node with another key has %v candidates", got)
	}
}

func TestReplaysDoNotKeepAFailedNode(t *testing.T) {
	t.Parallel()
	s := newSegment(t, 4, 0, ", family: ipv4")
	group := &net.UDPAddr{IP: net.ParseIP("239.255.78.27"), Port: 7827}
	// An attacker on the host of the first node records the packets of the fourth node and replays them.
	var recorder, sender *net.UDPConn
	err := s.hosts["node-1"].Do(func() error {
		eth0, err := net.InterfaceByName("eth0")
		if err != nil {
			return err
		}
		if recorder, err = net.ListenMulticastUDP("udp4", eth0, group); err != nil {
			return err
		}
		sender, err = net.DialUDP("udp4", &net.UDPAddr{IP: net.ParseIP("10.77.0.1")}, group)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = recorder.Close(); _ = sender.Close() }()
	w := clustertest.Start(t, s.opts)
	victim, witness := w.Node(4), w.Node(2)
	w.Await("all are offered", found, func() error {
		if got := s.candidates(witness); got != 3 {
			return fmt.Errorf("the source has %v candidates", got)
		}
		return nil
	})
	var packets [][]byte
	w.Await("some of its packets are caught", found, func() error {
		buf := make([]byte, 2000)
		if err := recorder.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
			return err
		}
		n, from, err := recorder.ReadFromUDP(buf)
		if err == nil && from.IP.Equal(net.ParseIP("10.77.0.4")) {
			packets = append(packets, append([]byte(nil), buf[:n]...))
		}
		if len(packets) < 3 {
			return fmt.Errorf("%d packets are recorded", len(packets))
		}
		return err
	})
	victim.Kill()
	before := s.counter(witness, "repeated")
	w.Await("it is withdrawn although its packets are replayed", found, func() error {
		for _, p := range packets {
			if _, err := sender.Write(p); err != nil {
				return err
			}
		}
		if got := s.candidates(witness); got != 2 {
			return fmt.Errorf("the source has %v candidates", got)
		}
		return nil
	})
	if after := s.counter(witness, "repeated"); after < before+3 {
		t.Errorf("%v replays were counted, before %v", after, before)
	}
}

func TestAMinuteWithoutANetworkLosesNoNode(t *testing.T) {
	t.Parallel()
	s := newSegment(t, 4, 0, "")
	w := clustertest.Start(t, s.opts)
	alone := w.Node(4)
	w.Await("it hears the three others", found, func() error {
		if got := s.candidates(alone); got != 3 {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	s.hosts[alone.Name].Pull()
	began := time.Now()
	ticks := time.NewTicker(time.Second)
	defer ticks.Stop()
	for time.Since(began) < time.Minute {
		<-ticks.C
		if got := s.candidates(alone); got != 3 {
			t.Fatalf("after %v without a cable it has %v candidates", time.Since(began), got)
		}
	}
	s.hosts[alone.Name].Plug()
	w.Await("all four are together again", heal, func() error { return w.Complete(4) })
	w.Await("and hear each other", found, func() error {
		for _, b := range w.Nodes() {
			if got := s.candidates(b); got != 3 {
				return fmt.Errorf("%s has %v", b.Name, got)
			}
		}
		return nil
	})
}
