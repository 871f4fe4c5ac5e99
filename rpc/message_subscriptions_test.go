package rpc

import (
	"runtime"
	"slices"
	"strconv"
	"testing"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// changeTopics sends a Subscribe, and returns the error codes of its response.
func (s *testService) changeTopics(a *App, f *starlingv1.Subscribe) (codes []api.Reason) {
	s.t.Helper()
	f.Id = 1
	a.changeTopics(f)
	frames, _ := a.Take(nil, 1)
	r := frames[0].GetRegistered()
	if r.GetFailure() != nil {
		codes = append(codes, api.Reason(r.GetFailure().GetReason()))
	}
	for _, refused := range r.GetRefused() {
		codes = append(codes, api.Reason(refused.GetFailure().GetReason()))
	}
	return codes
}

func rooms(from, count int) []string {
	names := make([]string, count)
	for i := range names {
		names[i] = "room." + strconv.Itoa(from+i)
	}
	return names
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestAnApplicationCanHaveATopicForEachRoom(t *testing.T) {
	s := newTestService(t, func(c *Config) { c.Memory = memory.New(64 << 20) })
	a := s.app("chat", "m")
	before := liveHeap()
	for from := 0; from < 100_000; from += 1000 {
		if codes := s.changeTopics(a, &starlingv1.Subscribe{Add: rooms(from, 1000)}); codes != nil {
			t.Fatalf("from room %d: %v", from, codes)
		}
	}
	used, counted := liveHeap()-before, s.cfg.Memory.Used()
	if t.Logf("100,000 topics use %d bytes and count as %d", used, counted); used > counted {
		t.Error("the budget does not cover the topics")
	}
	announced := len(s.inputs)
	allocations := testing.AllocsPerRun(10, func() {
		a.changeTopics(&starlingv1.Subscribe{Add: []string{"lobby"}})
		a.changeTopics(&starlingv1.Subscribe{Remove: []string{"lobby"}})
	})
	if allocations > 20 || len(s.inputs) != announced {
		t.Errorf("a change needs %v allocations, and the overlay got %d inputs", allocations, len(s.inputs)-announced)
	}
	if err := a.Register(&starlingv1.Register{Methods: []string{"other"}, KeepTopics: true}); err != nil {
		t.Fatal(err)
	}
	s.plain("room.99999", "hello")
	s.plain("lobby", "not subscribed")
	s.wantTexts(a, "hello")
	if app := s.applications()[0]; app.GetTopicCount() != 100_000 || len(app.GetTopics()) != namesMax {
		t.Errorf("the status lists %d of %d topics", len(app.GetTopics()), app.GetTopicCount())
	}
	a.Detach(api.ErrShuttingDown())
	if len(s.topics.apps) != 0 || s.cfg.Memory.Used() != 0 {
		t.Errorf("%d topics and %d bytes remain", len(s.topics.apps), s.cfg.Memory.Used())
	}
}

func TestARefusedTopicAffectsNoOther(t *testing.T) {
	s := newTestService(t, func(c *Config) { c.Memory = memory.New(64 << 10) })
	a := s.app("chat")
	if codes := s.changeTopics(a, &starlingv1.Subscribe{Add: []string{"/wrong", "t"}, Resume: true}); !slices.Equal(codes, []api.Reason{api.BadRequest}) {
		t.Errorf("the refusals are %v", codes)
	}
	s.plain("t", "hello")
	s.wantTexts(a, "gap 1", "hello")
	if codes := s.changeTopics(a, &starlingv1.Subscribe{Add: rooms(0, namesMax+1)}); !slices.Equal(codes, []api.Reason{api.BadRequest}) {
		t.Errorf("too many in one frame: %v", codes)
	}
	if codes := s.changeTopics(a, &starlingv1.Subscribe{Add: rooms(0, 1000)}); !slices.Contains(codes, api.Overloaded) || !a.topics.has("room.0") {
		t.Errorf("more than the memory allows: %v", codes)
	}
	if err := a.Register(&starlingv1.Register{Topics: rooms(0, topicsMax+1)}); err == nil || err.Reason != api.TooManyHandlers || !a.topics.has("t") {
		t.Errorf("more than the maximum: %v", err)
	}
}
