package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/strategies/kubernetes/delegate"
)

func TestWhatAPodNeedsToBeUsed(t *testing.T) {
	const used, noName = "10.5.0.1:7827", "has no DNS name"
	sidecarPort := func(p *corev1.Pod) *corev1.ContainerPort { return &p.Spec.InitContainers[0].Ports[0] }
	for name, c := range map[string]struct {
		keys string
		edit func(*corev1.Pod)
		want string
	}{
		"TCP by default": {"", func(p *corev1.Pod) { sidecarPort(p).Protocol = "" }, used},
		"a UDP port":     {"", func(p *corev1.Pod) { sidecarPort(p).Protocol = corev1.ProtocolUDP }, "no container"},
		"another name":   {"", func(p *corev1.Pod) { sidecarPort(p).Name = "other" }, "no container"},
		"the name twice": {"", func(p *corev1.Pod) { p.Spec.Containers[0].Ports[0].Name = "starling" }, used},
		"an invalid IP":  {"", func(p *corev1.Pod) { p.Status.PodIPs = []corev1.PodIP{{}, {IP: "10.5.0.1"}} }, used},
		"no host name":   {"address: hostname", func(p *corev1.Pod) { p.Spec.Hostname = "" }, noName},
		"no subdomain":   {"address: hostname", func(p *corev1.Pod) { p.Spec.Subdomain = "" }, noName},
		"no IPv4":        {"family: ipv4", func(p *corev1.Pod) { p.Status.PodIPs[0].IP = "fd00::1" }, "no ipv4 address"},
		"only its containers are ready": {
			"include: {not_ready: false}", func(p *corev1.Pod) { p.Status.Conditions[1].Status = corev1.ConditionFalse },
			"not ready",
		},
	} {
		p := podAt("a", "10.5.0.1")
		c.edit(p)
		got := listOf(configOf(t, podsOfCart+", port: starling, "+c.keys), p)
		if !strings.Contains(got, c.want) || (c.want == used && got != used) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestWhatAnEndpointNeedsToBeUsed(t *testing.T) {
	type slice = discoveryv1.EndpointSlice
	for want, edit := range map[string]func(*slice){
		"(shop/cart-10.5.0.1: the Service cart has no TCP port named starling)": func(s *slice) {
			s.Ports[1].Protocol = new(corev1.ProtocolUDP)
		},
		"(10.5.0.1:7827: the pod is terminating)": func(s *slice) { // only a pod has a UID for each address
			s.Endpoints[0].TargetRef.Kind = "Node"
			s.Endpoints[0].Conditions.Terminating = new(true)
		},
		"10.5.0.1:7827": func(s *slice) {
			s.Ports[1].Protocol = nil
			s.Endpoints[0].Addresses = []string{"::ffff:10.5.0.1"}
		},
		"(shop/cart-10.5.0.1: the pod is not ready)": func(s *slice) { // an old API server has no condition serving
			s.Endpoints[0].Conditions = discoveryv1.EndpointConditions{Ready: new(false)}
		},
		"": func(s *slice) {
			s.AddressType = discoveryv1.AddressTypeFQDN
			s.Endpoints[0].Addresses = nil
		},
	} {
		s := sliceOf("a", "10.5.0.1")
		edit(s)
		if got := listOf(configOf(t, "port: starling, include: {not_ready: false}"), s); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAPortNumberWinsOverAPortWithThatName(t *testing.T) {
	s := sliceOf("a", "10.5.0.1")
	s.Ports[0].Name = new("7000")
	if got := listOf(configOf(t, "port: 7000"), s); got != "10.5.0.1:7000" {
		t.Errorf("got %s", got)
	}
}

func TestAPodInTwoSlicesHasTheLaterStateAndThePreferredVersionFirst(t *testing.T) {
	four, six := sliceOf("z", "10.5.0.1"), sliceOf("a", "fd00::1")
	six.Endpoints[0].TargetRef = four.Endpoints[0].TargetRef
	four.Endpoints[0].Conditions.Serving = new(false)

	got := listOf(configOf(t, "include: {not_ready: false}"), four, six)

	if want := "10.5.0.1:7827+[fd00::1]:7827"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAStatefulSetsPodHasItsRevisionAndNoEmptyLabels(t *testing.T) {
	p := podAt("cart-0", "10.5.0.1")
	p.Labels = map[string]string{labelController: "v2"}

	got := (&converter{cfg: new(Default())}).pods(p)[0].Labels

	if _, hasZone := got[discovery.LabelZone]; got[revision] != "v2" || hasZone {
		t.Errorf("the labels are %v", got)
	}
}

func TestTheOwnRevisionIsThatOfThePodWithTheOwnNameAndNamespace(t *testing.T) {
	var pods []discovery.Candidate
	for _, name := range []string{"shop/cart-01", "shop/cart-0.cart.shop", "pay/cart-0", "shop/cart-0"} {
		namespace, host, _ := strings.Cut(name, "/")
		labels := map[string]string{"namespace": namespace, revision: name}
		pods = append(pods, discovery.Candidate{Host: host, Labels: labels})
	}
	for _, c := range []struct{ keys, namespace, want string }{
		{"group_by: revision", "shop", "shop/cart-0"},
		{"group_by: revision", "", "pay/cart-0"},
		{"group_by: revision, address: hostname", "shop", "shop/cart-0.cart.shop"},
		{"", "shop", ""},
	} {
		r := newReporter(&Kubernetes{cfg: configOf(t, c.keys)}, nil, []string{"*"}, c.namespace)
		r.ownName = "cart-0"
		r.latest[0] = &delegate.Update{Candidates: pods}
		if got := r.ownRevision(); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestWithoutTheOwnRevisionNoPodIsUsedAndOnlySomeAreShown(t *testing.T) {
	var pods []runtime.Object
	for i := range skippedMax + 1 {
		p := podAt(fmt.Sprint("other-", i), ip(i))
		p.Labels = nil
		pods = append(pods, p)
	}

	got := listOf(configOf(t, "group_by: revision"), pods...)

	if strings.Count(got, "the revision of the local pod is unknown") != skippedMax || strings.Contains(got, ":7827") {
		t.Errorf("got %s", got)
	}
}

// joins is a relay that notes whether a source has joined a channel.
type joins struct {
	*groupMember

	hasJoined atomic.Bool
}

func (j *joins) Join(channel string, receive func(string, []byte)) (send func([]byte), leave func()) {
	j.hasJoined.Store(true)
	return j.groupMember.Join(channel, receive)
}

func TestSidecarsShareTheirWatchUnlessTheyGroupByRevision(t *testing.T) {
	for groupBy, shares := range map[string]bool{none: true, revision: false} {
		c := newServer(t).config(Pods)
		c.GroupBy = groupBy
		k := mustNew(t, c, nil)
		relay := &joins{groupMember: &groupMember{&group{receivers: map[string]func(string, []byte){}}, "a"}}
		k.relay = relay

		l := listen(t, k)

		l.wait("a list", func() bool { return l.complete > 0 })
		if relay.hasJoined.Load() != shares {
			t.Errorf("group_by: %s: it shares the watch: %t", groupBy, !shares)
		}
	}
}

// reports is a sink that describes each report. A pod that is not ready has a "!".
type reports chan string

func (r reports) Fail(error) { r <- "failure" }

func (r reports) Observe(o discovery.Observation) {
	complete, _ := o.(discovery.Complete)
	partial, _ := o.(discovery.Partial)
	delta, _ := o.(discovery.Delta)
	var keys []string
	for _, c := range slices.Concat(complete.Candidates, partial.Candidates, delta.Upserts) {
		keys = append(keys, c.Key+map[discovery.Tri]string{discovery.No: "!"}[c.Ready])
	}
	slices.Sort(keys)
	r <- fmt.Sprint(strings.TrimPrefix(fmt.Sprintf("%T", o), "discovery."), keys)
}

// updateOf returns an update with a pod for each word. "a?" is not serving, "a-" is terminating, and "!" is an error.
func updateOf(words []string) (u delegate.Update) {
	for _, word := range words {
		if word == "!" {
			u.Err = errors.New("broken")
			continue
		}
		u.Candidates = append(u.Candidates, discovery.Candidate{
			Key: word[:1], Serving: tri(word[1:] != "?"), Terminating: tri(word[1:] == "-"),
		})
	}
	return u
}

// tell checks a story about a reporter. Each line has a step, "=>" and the reports. A step is a duration, "refresh",
// or the number of a namespace and its pods.
func tell(t *testing.T, keys, story string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		k, sink := mustNew(t, configOf(t, keys), nil), make(reports, 100)
		r := newReporter(k, sink, make([]string, max(1, len(k.cfg.Namespaces))), "")
		go r.run(t.Context())
		for line := range strings.Lines(strings.TrimSpace(story)) {
			step, want, _ := strings.Cut(line, "=>")
			words := strings.Fields(step)
			switch pause, _ := time.ParseDuration(words[0]); {
			case pause > 0:
				time.Sleep(pause)
			case words[0] == "refresh":
				k.Refresh()
			default:
				r.send(t.Context(), int(words[0][0]-'0'), updateOf(words[1:]))
			}
			synctest.Wait()
			var got []string
			for len(sink) > 0 {
				got = append(got, <-sink)
			}
			if strings.Join(got, " ") != strings.TrimSpace(want) {
				t.Errorf("%s: got %v", strings.TrimSpace(line), got)
			}
		}
	})
}

func TestAllPodsAreReportedAgainAtEachResync(t *testing.T) {
	tell(t, "resync: 1m", `
		0 a => Complete[a]
		59s =>
		1s  => Complete[a]`)
	tell(t, "resync: 0s", `
		0 a => Complete[a]
		1h  =>`)
}

func TestFurtherChangesAndRefreshesDoNotDelayAWithdrawal(t *testing.T) {
	tell(t, "", `
		0 a b   => Complete[a b]
		0 a     =>
		2s      =>
		0 a c   => Delta[c]
		refresh => Complete[a b c]
		1s      => Complete[a c]
		1m      =>`)
}

func TestAPodThatGoesMissingLaterGetsItsOwnTime(t *testing.T) {
	tell(t, "", `
		0 a b c => Complete[a b c]
		0 a b   =>
		2s      =>
		0 a     =>
		1s      => Complete[a b]
		2s      =>
		1s      => Complete[a]`)
}

func TestDuringAFailureOnlyNewPodsAreReportedAndItsTimeDoesNotCount(t *testing.T) {
	tell(t, "namespaces: [one, two]", `
		0 a b   =>
		1       => Complete[a b]
		0 a     =>
		1 !     => failure
		0 a c   => Partial[c] failure
		refresh =>
		1m      =>
		1       => Complete[a b c]
		3s      => Complete[a c]`)
}

func TestOnlyAKnownPodIsReportedWhenItTerminates(t *testing.T) {
	tell(t, "include: {not_ready: false}", `
		0 a b      => Complete[a b]
		0 a- b? c- => Delta[a!]
		3s         => Complete[]`)
}

func TestAnUpdateThatNamesItsChangesIsNotComparedInFull(t *testing.T) {
	sink := make(reports, 2)
	r := newReporter(&Kubernetes{}, sink, []string{"shop"}, "")
	r.latest[0] = &delegate.Update{}
	r.update(nil)
	<-sink

	r.latest[0] = new(updateOf([]string{"a", "b"}))
	r.update([]string{"b"})

	if got := <-sink; got != "Delta[b]" {
		t.Errorf("got %s, want only the named pod", got)
	}
}

func TestAnUpdateIsDroppedOnceTheSourceHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReporter(&Kubernetes{}, nil, []string{"shop"}, "")
		ctx, cancel := context.WithCancel(t.Context())
		cancel()

		r.send(ctx, 0, delegate.Update{})

		if r.latest[0] != nil {
			t.Error("the update has arrived")
		}
	})
}
