package buckets

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/api/permit"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// withEntries runs a test with a service and virtual time.
func withEntries(t *testing.T, test func(t *testing.T, s *Service)) {
	t.Helper()
	withConfig(t, Config{NoMajority: func() string { return "" }}, test)
}

func withConfig(t *testing.T, cfg Config, test func(t *testing.T, s *Service)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		mesh := overlaytest.NewMesh(overlaytest.Echo, "a", "b")
		s := New(mesh, cfg)
		ctx, cancel := context.WithCancel(t.Context())
		go mesh.Run(ctx, s)
		test(t, s)
		s.Close()
		cancel()
		synctest.Wait()
	})
}

func keysOf(t *testing.T, s *Service, bucket string) (keys []string) {
	t.Helper()
	synctest.Wait()
	list, err := s.ListEntries(t.Context(), &starlingv1.ListEntriesRequest{Bucket: bucket})
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range list.GetEntries() {
		keys = append(keys, e.GetNode()+" "+e.GetKey()+" "+string(e.GetValue().GetData()))
	}
	return keys
}

func text(s string) *starlingv1.Payload {
	return &starlingv1.Payload{Body: &starlingv1.Payload_Text{Text: s}}
}

func want(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAHeldEntryEndsWithItsRequest(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			_ = s.HoldEntry(ctx, &starlingv1.HoldEntryRequest{Bucket: "online", Key: "user:1", Value: text("web")}, func(*starlingv1.HoldEntryResponse) error { return nil })
		}()
		want(t, keysOf(t, s, "online"), "a user:1 web")
		time.Sleep(time.Hour)
		want(t, keysOf(t, s, "online"), "a user:1 web")
		cancel()
		want(t, keysOf(t, s, "online"))
	})
}

func TestAnEntryExpiresUnlessItIsWrittenAgain(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		for range 3 {
			if _, err := s.PutEntry(t.Context(), &starlingv1.PutEntryRequest{Bucket: "online", Key: "user:1", Value: text("web"), Keep: "10s", Policy: "owned"}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(9 * time.Second)
			want(t, keysOf(t, s, "online"), "a user:1 web")
		}
		time.Sleep(time.Second)
		want(t, keysOf(t, s, "online"))
	})
}

func TestAWaitingRequestReturnsTheNextChange(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		first, err := s.AwaitEntries(t.Context(), &starlingv1.AwaitEntriesRequest{Bucket: "versions"})
		if err != nil || !first.GetReset_() {
			t.Fatal(first, err)
		}
		go func() {
			time.Sleep(5 * time.Second)
			s.Handle(protocol.StateChanged{Changes: []protocol.StateChange{{Owner: overlaytest.ID(2), Key: "versions/x", Value: "\x002"}}})
		}()
		began := time.Now()
		next, err := s.AwaitEntries(t.Context(), &starlingv1.AwaitEntriesRequest{Bucket: "versions", Revision: first.GetRevision()})
		if err != nil || next.GetReset_() || len(next.GetChanges()) != 1 || next.GetChanges()[0].GetEntries()[0].GetNode() != "b" || time.Since(began) != 5*time.Second {
			t.Errorf("%v %v after %v", next, err, time.Since(began))
		}
	})
}

func TestARoleGoesToTheNextApplication(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		other := protocol.StateChange{Owner: overlaytest.ID(2), Key: "starling.leader/billing", Value: "1"}
		s.Handle(protocol.StateChanged{Changes: []protocol.StateChange{other}})
		var mu sync.Mutex // guards events
		var events []string
		seen := func() []string {
			mu.Lock()
			defer mu.Unlock()
			return slices.Clone(events)
		}
		lead := func(name string) (end context.CancelFunc) {
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				err := s.Lead(ctx, &starlingv1.LeadRequest{Name: "billing"}, func(r *starlingv1.LeadResponse) error {
					state := " follows " + r.GetLeader()
					if r.GetLeading() {
						state = " leads"
					}
					mu.Lock()
					defer mu.Unlock()
					events = append(events, name+state)
					return nil
				})
				if !errors.Is(err, context.Canceled) {
					var e *api.Error
					if !errors.As(err, &e) || e.Reason != api.ShuttingDown {
						t.Error(err)
					}
				}
			}()
			synctest.Wait()
			return cancel
		}
		end := lead("first")
		lead("second")
		want(t, seen(), "first follows b")
		other.Deleted = true
		s.Handle(protocol.StateChanged{Changes: []protocol.StateChange{other}})
		synctest.Wait()
		end()
		synctest.Wait()
		want(t, seen(), "first follows b", "first leads", "second leads")
	})
}

// A sidecar that hangs cannot report that its role is lost, so the leader needs a response from time to time. It must stop before another node
// can declare the sidecar down.
func TestALeaderWithoutResponsesHasLostItsRole(t *testing.T) {
	detection := overlay.Default().Core.Directory
	if least := time.Duration(detection.MissedMax)*detection.PingEvery + detection.ProbeTimeout; roleValid+repeatEvery > least {
		t.Errorf("others can take over after %v", least)
	}
	withEntries(t, func(t *testing.T, s *Service) {
		last, responses := time.Now(), 0
		_ = s.Lead(t.Context(), &starlingv1.LeadRequest{Name: "billing"}, func(r *starlingv1.LeadResponse) error {
			if valid := time.Duration(r.GetValidSeconds() * float64(time.Second)); !r.GetLeading() || valid != roleValid || time.Since(last) > valid/2 {
				t.Errorf("%v after %v", r, time.Since(last))
			}
			last = time.Now()
			if responses++; responses == 10 {
				return api.ErrShuttingDown()
			}
			return nil
		})
	})
}

func TestLeadersAreListedBeforeTheNodesThatWait(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		s.Handle(protocol.StateChanged{Changes: []protocol.StateChange{
			{Owner: overlaytest.ID(1), Key: "starling.leader/billing", Value: "10"}, {Owner: overlaytest.ID(2), Key: "starling.leader/billing", Value: "9"},
			{Owner: overlaytest.ID(1), Key: "starling.leader/cleanup", Value: "1"},
		}})
		want(t, keysOf(t, s, "starling.leader"), "b billing ", "a billing ", "a cleanup ")
	})
}

func TestBucketsHaveTheSizeOfTheirEntries(t *testing.T) {
	policy := permit.New([]permit.Rule{{Name: "secret", ServeUIDs: []int{1}}}, func(*permit.Denied) {})
	withConfig(t, Config{Permit: policy}, func(t *testing.T, s *Service) {
		s.Handle(protocol.StateChanged{Changes: []protocol.StateChange{
			{Owner: overlaytest.ID(2), Key: "online/ada", Value: "\x00web"}, {Owner: overlaytest.ID(2), Key: "starling.leader/billing", Value: "1"},
			{Owner: overlaytest.ID(2), Key: "secret/x", Value: "\x00y"},
		}})
		written, err := s.PutEntry(t.Context(), &starlingv1.PutEntryRequest{Bucket: "online", Key: "ada", Value: &starlingv1.Payload{}})
		if err != nil || written.GetPolicy() != "owned" || written.GetKeep() != "1m0s" {
			t.Errorf("%v %v", written, err)
		}
		written, err = s.PutEntry(t.Context(), &starlingv1.PutEntryRequest{Bucket: "flags", Key: "dark", Value: &starlingv1.Payload{}})
		if err != nil || written.GetPolicy() != "lww" || written.GetKeep() != "" {
			t.Errorf("%v %v", written, err)
		}
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "flags", Key: "old", Value: &starlingv1.Payload{}}, "")
		if _, err := s.DeleteEntry(t.Context(), &starlingv1.DeleteEntryRequest{Bucket: "flags", Key: "old"}); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		list, err := s.ListBuckets(t.Context(), &starlingv1.ListBucketsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, b := range list.GetBuckets() {
			got = append(got, fmt.Sprintf("%s %s %d %d", b.GetName(), b.GetPolicy(), b.GetEntries(), b.GetBytes()))
		}
		want(t, got, "flags lww 1 5", "online owned 2 11")
	})
}

// put writes an entry for a user and returns the code of the error.
func put(t *testing.T, s *Service, uid uint32, bucket, key string, size int) (refused api.Reason) {
	t.Helper()
	value := &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: make([]byte, size)}}
	_, err := s.PutEntry(api.WithUser(t.Context(), uid), &starlingv1.PutEntryRequest{Bucket: bucket, Key: key, Value: value, Policy: "owned"})
	return reason(t, err)
}

func reason(t *testing.T, err error) api.Reason {
	t.Helper()
	var e *api.Error
	if err != nil && !errors.As(err, &e) {
		t.Fatal(err)
	}
	if e == nil {
		return ""
	}
	return e.Reason
}

func TestAUserCannotDisturbOthers(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		if got := put(t, s, 1, "b", "k", 10); got != "" {
			t.Fatal(got)
		}
		if got := put(t, s, 2, "b", "k", 10); got != api.NotAllowed {
			t.Errorf("another user replaces an entry: %q", got)
		}
		_, err := s.DeleteEntry(api.WithUser(t.Context(), 2), &starlingv1.DeleteEntryRequest{Bucket: "b", Key: "k"})
		if got := reason(t, err); got != api.NotAllowed {
			t.Errorf("another user deletes an entry: %q", got)
		}
		fill := func(uid uint32) (bytes int) {
			for i := 0; ; i++ {
				switch got := put(t, s, uid, "b", fmt.Sprint(uid, i), 60_000); got {
				case "":
					bytes += 60_000
				case api.WritesTooFast:
					time.Sleep(time.Second)
				case api.StateFull:
					return bytes
				default:
					t.Fatal(got)
				}
				if i%10 == 9 {
					time.Sleep(time.Second) // entries expire after a minute
				}
			}
		}
		if first, second := fill(1), fill(2); first < protocol.MaxStateOwner/2 || second < protocol.MaxStateOwner/8 || first+second > protocol.MaxStateOwner {
			t.Errorf("the users have %d and %d bytes", first, second)
		}
	})
}

func TestWritesAreSlowedDownAndThenRefused(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		h, began, done, refused := s.NewHolder(1), time.Now(), 0, 0
		var mu sync.Mutex // guards done
		const writes = 3 * WritesPerSecond
		for range writes { // without waiting for the responses
			if err := h.Put("b", "k", text("v"), func(err *api.Error) {
				mu.Lock()
				defer mu.Unlock()
				if done++; err != nil {
					t.Error(err)
				}
			}); reason(t, orNil(err)) == api.WritesTooFast {
				refused++
			}
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		if done < 2*WritesPerSecond || refused < WritesPerSecond/2 || done+refused != writes {
			t.Errorf("%d writes done and %d refused", done, refused)
		}
		for range 2 * WritesPerSecond { // waits for each response
			if got := put(t, s, 1, "b", "other", 1); got != "" {
				t.Fatal(got)
			}
		}
		if took := time.Since(began) - time.Hour; took < 900*time.Millisecond || took > 3*time.Second {
			t.Errorf("%d writes took %v", 2*WritesPerSecond, took)
		}
	})
}

// orNil returns an error that is nil if there is none.
func orNil(err *api.Error) error {
	if err == nil {
		return nil
	}
	return err
}

func TestRulesApplyToBucketsAndRoles(t *testing.T) {
	policy := permit.New([]permit.Rule{{Name: "secret*", ServeUIDs: []int{1}, CallUIDs: []int{2}}, {Name: "nodes", DenyNodes: []string{"x"}}}, func(*permit.Denied) {})
	withConfig(t, Config{Permit: policy}, func(t *testing.T, s *Service) {
		for uid := range uint32(3) {
			ctx := api.WithUser(t.Context(), uid)
			_, list := s.ListEntries(ctx, &starlingv1.ListEntriesRequest{Bucket: "secret"})
			_, await := s.AwaitEntries(ctx, &starlingv1.AwaitEntriesRequest{Bucket: "secret"})
			_, nodes := s.ListEntries(ctx, &starlingv1.ListEntriesRequest{Bucket: "nodes"})
			lead := s.Lead(ctx, &starlingv1.LeadRequest{Name: "secret role"}, func(*starlingv1.LeadResponse) error { return api.ErrShuttingDown() })
			_, restore := s.RestoreCounter(ctx, &starlingv1.RestoreCounterRequest{Bucket: "secret", Key: "k"})
			for what, c := range map[string]struct {
				got     api.Reason
				allowed bool
			}{
				"list":                {reason(t, list), uid == 1},
				"await":               {reason(t, await), uid == 1},
				"put":                 {put(t, s, uid, "secret", "k", 1), uid == 2},
				"restore":             {reason(t, restore), uid == 2},
				"lead":                {reason(t, lead), uid == 2},
				"restricted to nodes": {reason(t, nodes), false},
				"another bucket":      {put(t, s, uid, "public", fmt.Sprint(uid), 1), true},
			} {
				if (c.got != api.NotAllowed) != c.allowed {
					t.Errorf("uid %d, %s: %q", uid, what, c.got)
				}
			}
		}
		if got := put(t, s, 1, "starling.leader", "k", 1); got != api.BadRequest {
			t.Errorf("an application writes the entry of a leader: %q", got)
		}
	})
}

func TestALeaderWithoutAMajorityLosesItsRole(t *testing.T) {
	var majority atomic.Bool
	majority.Store(true)
	noMajority := func() string { return map[bool]string{false: "a partition"}[majority.Load()] }
	withConfig(t, Config{NoMajority: noMajority}, func(t *testing.T, s *Service) {
		responses := make(chan bool, 8)
		go func() {
			_ = s.Lead(t.Context(), &starlingv1.LeadRequest{Name: "billing", Majority: true}, func(r *starlingv1.LeadResponse) error {
				responses <- r.GetLeading()
				return nil
			})
		}()
		for _, leads := range []bool{true, false, true} {
			majority.Store(leads)
			if got := <-responses; got != leads {
				t.Errorf("majority %t: leads %t", leads, got)
			}
		}
	})
}

func TestALeaderKeepsItsTurnThroughAShortLossOfTheMajority(t *testing.T) {
	for name, c := range map[string]struct {
		lacks               time.Duration
		isOutvoted          bool
		isStopped, hasEntry bool
	}{
		"a moment":     {refuteTime / 2, true, false, true},
		"a deployment": {turnKept - time.Second, false, true, true},
		"too long":     {turnKept + 3*time.Second, false, true, false},
		"a partition":  {2 * time.Second, true, true, false},
	} {
		var lacks, isStopped atomic.Bool
		cfg := Config{
			NoMajority:    func() string { return map[bool]string{true: "too few"}[lacks.Load()] },
			MayBeOutvoted: func() bool { return c.isOutvoted },
			SidesJoin:     func() bool { return c.lacks < refuteTime },
		}
		withConfig(t, cfg, func(t *testing.T, s *Service) {
			go func() {
				request := &starlingv1.LeadRequest{Name: "billing", Majority: true}
				_ = s.Lead(t.Context(), request, func(r *starlingv1.LeadResponse) error {
					isStopped.Store(isStopped.Load() || !r.GetLeading())
					return nil
				})
			}()
			time.Sleep(5*repeatEvery - refuteTime/4) // the next look falls into the shortest loss
			lacks.Store(true)
			time.Sleep(c.lacks)
			hasEntry := len(s.store.Get(LeaderBucket, "billing").Entries) > 0
			lacks.Store(false)
			time.Sleep(repeatEvery)
			if isStopped.Load() != c.isStopped || hasEntry != c.hasEntry {
				t.Errorf("%s: the work was stopped: %t; the turn was kept: %t", name, isStopped.Load(), hasEntry)
			}
		})
	}
}

// TestALargeBucketArrivesInParts: a watcher gets all entries, and each response has a limited size.
func TestALargeBucketArrivesInParts(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		var changes []protocol.StateChange
		for i := range 50 {
			changes = append(changes, protocol.StateChange{Owner: overlaytest.ID(2), Key: fmt.Sprint("b/", i), Value: string(make([]byte, 60_000))})
		}
		s.Handle(protocol.StateChanged{Changes: changes})
		ctx, cancel := context.WithCancel(t.Context())
		keys, parts := 0, 0
		err := s.WatchEntries(ctx, &starlingv1.WatchEntriesRequest{Bucket: "b"}, func(r *starlingv1.WatchEntriesResponse) error {
			if size := proto.Size(r); size > responseBytes+protocol.MaxStateValue || r.GetReset_() != (parts == 0) {
				t.Errorf("part %d has %d bytes, reset %t", parts, size, r.GetReset_())
			}
			keys, parts = keys+len(r.GetChanges()), parts+1
			if !r.GetMore() {
				cancel()
			}
			return nil
		})
		if keys != len(changes) || parts < 3 || !errors.Is(err, context.Canceled) {
			t.Errorf("%d keys in %d parts: %v", keys, parts, err)
		}
	})
}

func TestAWatchGetsItsChangesWhenThereIsMemoryAgain(t *testing.T) {
	withConfig(t, Config{Memory: memory.New(1 << 20)}, func(t *testing.T, s *Service) {
		keys := make(chan string, 8)
		go func() {
			err := s.WatchEntries(t.Context(), &starlingv1.WatchEntriesRequest{Bucket: "b"}, func(r *starlingv1.WatchEntriesResponse) error {
				for _, c := range r.GetChanges() {
					keys <- c.GetKey()
				}
				return nil
			})
			if reason(t, err) != api.ShuttingDown {
				t.Error(err)
			}
		}()
		synctest.Wait()
		s.cfg.Memory.Add(2 << 20)
		s.Handle(protocol.StateChanged{Changes: []protocol.StateChange{{Owner: overlaytest.ID(2), Key: "b/x", Value: string(make([]byte, 200_000))}}})
		time.Sleep(time.Minute)
		if len(keys) > 0 {
			t.Error("there was memory for the change")
		}
		s.cfg.Memory.Give(2 << 20)
		if key := <-keys; key != "x" {
			t.Errorf("got the key %q", key)
		}
	})
}

func TestARoleWaitsWhileTheApplicationsWriteTooFast(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		s.pace.Take(time.Now(), api.UserOf(t.Context()), 10*BytesPerSecond)

		leads := false
		err := s.Lead(t.Context(), &starlingv1.LeadRequest{Name: "billing"}, func(r *starlingv1.LeadResponse) error {
			leads = r.GetLeading()
			return api.ErrShuttingDown()
		})

		if !leads {
			t.Errorf("the request ended with %v, want the role", err)
		}
	})
}
