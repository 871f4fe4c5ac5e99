package quota

import (
	"testing"
	"time"
)

func TestOneUserCannotTakeTheShareOfTheNext(t *testing.T) {
	for _, limit := range []int{1, 4, 256, 1024} {
		u := New(limit)
		total := 0
		for user, want := range []int{limit, max(limit/4, 1)} {
			for u.Take(uint32(user)) {
				total++
			}
			if got := u.Of(uint32(user)); got != want {
				t.Errorf("limit %d: user %d has %d, want %d", limit, user, got, want)
			}
		}
		for user := range uint32(1000) {
			for u.Take(user) {
				total++
			}
		}
		if total > limit*4/3+2 {
			t.Errorf("limit %d: all users have %d", limit, total)
		}
		for user := range uint32(1000) {
			for u.Of(user) > 0 {
				u.Give(user)
			}
		}
		if u.total != 0 || len(u.used) != 0 {
			t.Errorf("limit %d: %d remain, of %d users", limit, u.total, len(u.used))
		}
	}
}

func TestAUserThatSendsTooFastDoesNotDelayAnother(t *testing.T) {
	const perSecond = 100
	p, now := NewPace(perSecond, 1<<20), time.Unix(0, 0)
	accepted := func(uid uint32, count int) (n int) {
		for range count {
			if _, ok := p.Take(now, uid, 0); ok {
				n++
			}
		}
		return n
	}
	if n := accepted(1, 1000); n != 2*perSecond+1 {
		t.Errorf("at once, %d messages were accepted", n)
	}
	if at, ok := p.Take(now, 2, 0); !ok || !at.Equal(now) {
		t.Errorf("the first message of another user: %t, %v later", ok, at.Sub(now))
	}
	sent := map[uint32]int{}
	for range 100 { // both send as much as they can for 10 seconds
		now = now.Add(100 * time.Millisecond)
		for uid := uint32(1); uid <= 2; uid++ {
			sent[uid] += accepted(uid, 100)
		}
	}
	if total := sent[1] + sent[2]; total < 9*perSecond || total > 13*perSecond {
		t.Errorf("in 10 s, %d messages were accepted, want about %d", total, 10*perSecond)
	}
	if sent[1] < 4*perSecond || sent[2] < 4*perSecond {
		t.Errorf("the shares are not equal: %v", sent)
	}
	now = now.Add(time.Minute)
	if accepted(1, 1); len(p.users) != 1 {
		t.Errorf("%d users are remembered", len(p.users))
	}
}
