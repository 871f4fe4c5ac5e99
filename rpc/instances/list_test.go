package instances

import (
	"testing"
	"time"
)

func TestAPodIsColdUntilItHasBeenReady(t *testing.T) {
	const absent State = "absent"
	for name, c := range map[string]struct {
		states []State
		want   bool
	}{
		"new":                  {[]State{absent, Starting, Starting}, true},
		"in the first list":    {[]State{Starting, Starting}, false},
		"ready":                {[]State{absent, Starting, Serving}, false},
		"no longer ready":      {[]State{absent, Starting, Serving, Starting}, false},
		"with the name of one": {[]State{Serving, Terminating, Starting}, true},
	} {
		var before *List
		for _, state := range c.states {
			list := &List{At: time.Unix(1, 0)}
			if state != absent {
				list.Records = []Record{{Key: "k", Pod: "shop-0", Listed: true, State: state}}
			}
			list.NoteCold(before)
			before = list
		}
		if got := before.Records[0].IsCold; got != c.want {
			t.Errorf("%s: cold is %t", name, got)
		}
	}
}
