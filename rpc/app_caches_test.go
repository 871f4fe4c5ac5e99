package rpc

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/delivery"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const prices, stock = api.CachePrefix + "prices", api.CachePrefix + "stock"

// cacheApp connects an application that takes leases, and subscribes it to some topics.
func (s *testService) cacheApp(topics ...string) *App {
	s.Handle(protocol.NeighborUp{Link: 1, Peer: protocol.PeerInfo{ID: nodeID(2)}})
	a := s.connectWith(&starlingv1.Hello{CacheLeases: true, Isolation: true}, &starlingv1.Register{})
	a.subscribe(&starlingv1.Subscribe{Id: 1, Add: topics})
	synctest.Wait()
	return a
}

// leases returns the last lease of each cache among the waiting frames, and the number of frames with leases.
func (s *testService) leases(a *App) (last map[string]*starlingv1.CacheLease, frames int) {
	synctest.Wait()
	last = map[string]*starlingv1.CacheLease{}
	for _, f := range s.take(a) {
		frames += min(len(f.GetCacheLeases().GetCaches()), 1)
		for _, lease := range f.GetCacheLeases().GetCaches() {
			last[lease.GetTopic()] = lease
		}
	}
	return last, frames
}

func TestALeaseIsRenewedWhileNoInstanceWithItsCacheIsAbsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		go s.KeepLeases(t.Context())
		a := s.cacheApp(prices, stock, "other")
		if frames := s.take(a); len(frames[0].GetCacheLeases().GetCaches()) != 2 {
			t.Fatalf("the leases must precede the response: %v", frames)
		}
		time.Sleep(10 * leaseEvery)
		if _, frames := s.leases(a); frames != 10 {
			t.Errorf("%d frames in ten periods", frames)
		}

		lastSure := time.Now().UnixMilli()
		s.setMembers(newTestMember(1, "a"), newTestMember(2, "b", suspect, serving(prices)))
		time.Sleep(leaseEvery)
		if doubts := s.Doubts(); doubts != nil {
			t.Errorf("the lease has not ended yet, but operators see %v", doubts)
		}
		time.Sleep(2 * leaseEvery)
		last, _ := s.leases(a)
		if l := last[prices]; l.GetSureAt() != lastSure || !strings.Contains(l.GetDoubt(), "starling forget b") {
			t.Errorf("the cache of the absent instance has %v, and was last sure at %d", l, lastSure)
		}
		if l := last[stock]; l.GetSureAt() <= lastSure || l.GetDoubt() != "" {
			t.Errorf("the other cache has %v", l)
		}
		if doubts := s.Doubts(); len(doubts) != 1 || doubts[0].Cache != "prices" {
			t.Errorf("operators see %v", doubts)
		}

		s.setMembers(newTestMember(1, "a"), newTestMember(2, "b", serving(prices)))
		time.Sleep(cachesEvery)
		if last, _ = s.leases(a); last[prices].GetSureAt() != time.Now().UnixMilli() {
			t.Errorf("the end of the doubt is not sent at once: %v", last)
		}
	})
}

func TestOnlyASubscriberThatAsksGetsLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		go s.KeepLeases(t.Context())
		old, former := s.app("old"), s.cacheApp(prices)
		old.subscribe(&starlingv1.Subscribe{Add: []string{prices}})
		former.subscribe(&starlingv1.Subscribe{Remove: []string{prices}})
		s.take(former)
		time.Sleep(api.CacheBound)
		for _, a := range []*App{old, former} {
			if last, frames := s.leases(a); frames > 0 {
				t.Errorf("%q got %v", a.name, last)
			}
		}
		if s.renewLeases() {
			t.Error("the sidecar still wakes for a cache")
		}
	})
}

func TestANodeHasPublishedToACacheBeforeItsFirstInvalidation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		s.cacheApp(prices)
		if !delivery.AddressSet(s.courier.addresses()).Has(prices) {
			t.Error("a crash of this node would cause no gap")
		}
	})
}

func TestTheCachesOfANodeAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		a := s.cacheApp(prices)
		for n := range cachesMax {
			a.subscribe(&starlingv1.Subscribe{Add: []string{api.CachePrefix + strconv.Itoa(n)}})
			s.take(a)
		}
		if len(s.caches.byTopic) != cachesMax {
			t.Errorf("it has %d", len(s.caches.byTopic))
		}
	})
}

func TestALeaseDoesNotOvertakeTheInvalidationsThatWaitForAnApplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		go s.KeepLeases(t.Context())
		a := s.cacheApp(prices, stock)
		s.take(a)
		caughtUp := time.Now().UnixMilli()
		id := protocol.MsgID{Origin: nodeID(2), Stream: protocol.TopicStream(prices), Seq: 1}
		s.Handle(protocol.Deliver{ID: id, Body: protocol.CastBody{Method: prices, Payload: []byte(`["a"]`)}})
		time.Sleep(3 * leaseEvery)
		last, _ := s.leases(a)
		if l := last[prices]; l.GetSureAt() != caughtUp || !strings.Contains(l.GetDoubt(), "arrive faster") {
			t.Errorf("the cache with a backlog has %v, and had none at %d", l, caughtUp)
		}
		if l := last[stock]; l.GetSureAt() <= caughtUp || l.GetDoubt() != "" {
			t.Errorf("the other cache has %v", l)
		}
		time.Sleep(leaseEvery)
		if last, _ = s.leases(a); last[prices].GetSureAt() <= caughtUp || last[prices].GetDoubt() != "" {
			t.Errorf("the application has taken its events, and gets %v", last[prices])
		}
	})
}
