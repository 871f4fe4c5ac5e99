package life

import (
	"testing"
	"time"
)

func TestWhatANewNodeConcludesFromDiscovery(t *testing.T) {
	one, two := []string{"a"}, []string{"a", "b"}
	for name, c := range map[string]struct {
		found        Search
		idle         time.Duration
		done, giveUp bool
	}{
		"no other node":                 {Search{Members: 1}, 0, true, false},
		"closed ports":                  {Search{Members: 1, Absent: two}, 0, true, false},
		"a slow source":                 {Search{Members: 2, Pending: one}, SilentFor - 1, false, false},
		"a source that hangs":           {Search{Members: 1, Pending: one}, SilentFor, false, true},
		"the only source fails":         {Search{Members: 1, Failing: one}, time.Hour, false, true},
		"another source fails":          {Search{Members: 2, Failing: one}, 0, true, false},
		"a majority waits at first":     {Search{Members: 2, Silent: one}, AloneAfter - 1, false, true},
		"a majority begins":             {Search{Members: 2, Silent: one}, AloneAfter, true, true},
		"a half never begins":           {Search{Members: 2, Silent: two}, time.Hour, false, true},
		"all nodes reject it":           {Search{Members: 1, Rejecting: one}, 0, false, true},
		"another node has a wrong key":  {Search{Members: 2, Rejecting: one}, 0, true, false},
		"a virtual IP can have others":  {Search{Members: 1, LedBack: one}, 0, false, false},
		"a virtual IP has only this":    {Search{Members: 1, LedBack: one}, AloneAfter, true, true},
		"a slow transfer is waited for": {Search{Members: 2}, AloneAfter - 1, true, false},
	} {
		if v := Judge(c.found, false, c.idle); v.Done != c.done || v.GiveUp != c.giveUp || v.Done != (v.Unreached == "") {
			t.Errorf("%s: %+v", name, v)
		}
	}
}
