package protocol

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/base/batch"
)

func TestAMixedBatchKeepsEachMessage(t *testing.T) {
	singles := []Request{
		{Method: "a", ContentType: "text/plain", Payload: []byte("1")},
		{Method: "a", ContentType: "text/plain", Payload: []byte("2")},
		{Method: "a", ContentType: "text/plain", Payload: []byte("3"), Meta: []Tag{{Key: "id", Value: "3"}}},
		{Method: "b", Payload: []byte{}},
	}
	pair := Request{Method: "a", ContentType: "text/plain", Payload: []byte("\x011\x012"), Count: 2}
	requests := slices.Concat([]Request{pair}, singles[2:])
	for name, c := range map[string]struct {
		cut  func(*Request) Request
		want []Request
	}{"singly": {(*Request).CutBatch, singles}, "alike": {(*Request).CutAlike, requests}} {
		mixed := Mix(requests)
		if err := mixed.CheckBatch(); err != nil {
			t.Fatal(err)
		}
		var got []Request
		for mixed.IsMixed() {
			got = append(got, c.cut(&mixed))
		}
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

// A subscriber's queue counts the bytes of its messages, so one that waits there must not keep the whole batch.
func TestThePartsOfAMixedBatchShareNoMemoryWithIt(t *testing.T) {
	alone, twice := Request{Method: "a", Payload: []byte("1")}, Request{Method: "b", Payload: []byte("2")}
	mixed := Mix([]Request{alone, twice, twice})
	whole := mixed.Payload
	first, second := mixed.CutAlike(), mixed.CutAlike()
	clear(whole)
	if string(first.Payload) != "1" || string(second.Payload) != "\x012\x012" {
		t.Errorf("the payloads have changed to %q and %q", first.Payload, second.Payload)
	}
}

func TestAMixedBatchHasOnlyMessagesThatCouldTravelAlone(t *testing.T) {
	long := strings.Repeat("x", MaxName+1)
	for name, r := range map[string]Request{
		"a long topic":        {Method: long},
		"a long content type": {Method: "a", ContentType: long},
		"an invalid topic":    {Method: "\xff"},
		"a long key":          {Method: "a", Meta: []Tag{{Key: long}}},
		"a long value":        {Method: "a", Meta: []Tag{{Key: "k", Value: strings.Repeat("x", MaxValue+1)}}},
		"too many pairs":      {Method: "a", Meta: slices.Repeat([]Tag{{Key: "k"}}, MaxMeta+1)},
	} {
		if mixed := Mix([]Request{{Method: "a"}, r}); mixed.CheckBatch() == nil {
			t.Errorf("%s is accepted", name)
		}
	}
	headless := Request{Meta: []Tag{mixedMark}, Count: 1, Payload: batch.AppendWithPairs(nil, "", nil)}
	if headless.CheckBatch() == nil {
		t.Error("a message without a topic is accepted")
	}
}
