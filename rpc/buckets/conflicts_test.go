package buckets

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api/permit"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// conflictsOf returns one line for each conflict.
func conflictsOf(t *testing.T, s *Service, bucket string) (lines []string, out *starlingv1.ListConflictsResponse) {
	t.Helper()
	synctest.Wait()
	out, err := s.ListConflicts(t.Context(), &starlingv1.ListConflictsRequest{Bucket: bucket})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range out.GetConflicts() {
		line := fmt.Sprintf("%s/%s %s %v", c.GetBucket(), c.GetKey(), c.GetPolicy(), c.GetBothSides())
		for _, v := range c.GetValues() {
			line += fmt.Sprintf(" %s=%s", v.GetNode(), v.GetValue().GetData())
		}
		lines = append(lines, line)
	}
	return lines, out
}

// Node a has conflicts with node b from before, from during and from after the time in which it could not reach b.
func TestConflictsNameTheKeysThatBothSidesOfAPartitionChanged(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		mesh, b := s.mesh.(*overlaytest.Mesh), overlaytest.Member(2, "b")
		both := func(bucket, key, policy, value string, w protocol.WriteShared) {
			w.Key = bucket + "/" + key
			putInto(t, s, &starlingv1.PutEntryRequest{Bucket: bucket, Key: key, Value: text(value), Policy: policy}, "")
			time.Sleep(time.Second)
			concurrent(s, w)
		}
		both("flags", "before", "lww", "1", protocol.WriteShared{Value: "\x002"})
		time.Sleep(time.Hour)
		mesh.Change(protocol.ChangeDown, b)
		synctest.Wait()
		from := time.Now()
		both("flags", "dark", "lww", "on", protocol.WriteShared{Value: "\x00off"})
		both("flags", "gone", "lww", "on", protocol.WriteShared{Op: protocol.SharedDelete})
		both("flags", "equal", "lww", "on", protocol.WriteShared{Value: "text/plain; charset=utf-8\x00on"})
		both("carts", "42", "siblings", "milk", protocol.WriteShared{Value: "\x00bread", Op: protocol.SharedMerge})
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "carts", Key: "local", Value: text("milk")}, "")
		read := list(t, s, "carts").GetEntries()[2].GetContext()
		for _, value := range []string{"tea", "eggs"} { // two applications on this side
			putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "carts", Key: "local", Value: text(value), Context: read}, "")
		}
		if _, out := conflictsOf(t, s, ""); out.GetPartition() != nil {
			t.Errorf("the partition has not ended: %v", out.GetPartition())
		}
		time.Sleep(time.Hour)
		mesh.Change(protocol.ChangeUp, b)
		c := overlaytest.Member(3, "c") // only b could not reach it
		s.Handle(protocol.MembersChanged{Changes: []protocol.MemberChange{{Kind: protocol.ChangeDown, Member: c}, {Kind: protocol.ChangeUp, Member: c}}})
		synctest.Wait()
		until := time.Now()
		time.Sleep(time.Hour)
		both("flags", "later", "lww", "1", protocol.WriteShared{Value: "\x002"})

		got, out := conflictsOf(t, s, "")
		want(t, got, "carts/42 siblings true b=bread a=milk", "carts/local siblings false a=eggs a=tea",
			"flags/before lww false b=2 a=1", "flags/dark lww true b=off a=on", "flags/gone lww true b= a=on", "flags/later lww false b=2 a=1")
		if p := out.GetPartition(); !p.GetFrom().AsTime().Equal(from) || !p.GetUntil().AsTime().Equal(until) || strings.Join(p.GetNodes(), " ") != "b" {
			t.Errorf("%v; want b from %v until %v", p, from, until)
		}
		if _, keys := s.BothSides(); keys != 3 {
			t.Errorf("%d keys", keys)
		}
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "flags", Key: "dark", Value: text("on")}, "")
		got, _ = conflictsOf(t, s, "flags")
		want(t, got, "flags/before lww false b=2 a=1", "flags/gone lww true b= a=on", "flags/later lww false b=2 a=1")
	})
}

func TestConflictsHaveALimitAndRespectTheRules(t *testing.T) {
	withConfig(t, Config{Permit: permit.New([]permit.Rule{{Name: "secret", ServeUIDs: []int{4711}}}, func(*permit.Denied) {})}, func(t *testing.T, s *Service) {
		concurrent(s, protocol.WriteShared{Key: "secret/x", Value: "\x00b"})
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "secret", Key: "y", Value: text("a")}, "")
		concurrent(s, protocol.WriteShared{Key: "secret/y", Value: "\x00b"})
		large := strings.Repeat("x", 60_000)
		for i := range 20 {
			key := fmt.Sprint(i)
			putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "files", Key: key, Value: text(large), Policy: "lww"}, "")
			concurrent(s, protocol.WriteShared{Key: "files/" + key, Value: "\x00" + large})
		}
		got, out := conflictsOf(t, s, "")
		if len(got) != 9 || out.GetTotal() != 20 {
			t.Errorf("%d of %d conflicts; want 9 of 20, with 1 MiB", len(got), out.GetTotal())
		}
		if _, err := s.ListConflicts(t.Context(), &starlingv1.ListConflictsRequest{Bucket: "secret"}); err == nil {
			t.Error("the user may not read this bucket")
		}
	})
}
