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

func TestAPodIsColdOnlyBetweenTwoAnswersOfItsSource(t *testing.T) {
	isCold := func(r Record, before List) bool {
		l := List{Records: records{r}}
		l.NoteCold(&before)
		return l.Records[0].IsCold
	}
	r := pod(2, "b", Starting)

	expect(t, "the source had not answered", isCold(r, List{}), false)
	expect(t, "it is no longer listed", isCold(notListed(r), List{At: now}), false)
	expect(t, "a dropped pod had its name", isCold(r, List{At: now, Records: records{notListed(r)}}), true)
}

func TestAListIsEmptyOnlyAfterAnAnswerAndAgesOnlyWhileItsSourceFails(t *testing.T) {
	expect(t, "no answer", (&List{}).IsEmpty(), false)
	expect(t, "an address", (&List{IsAnswered: true, Records: records{address(2)}}).IsEmpty(), false)
	expect(t, "a dropped one", (&List{IsAnswered: true, Records: records{notListed(address(2))}}).IsEmpty(), true)

	expect(t, "healthy", (&List{}).Age(now), 0)
	expect(t, "failing", (&List{Failing: "dns", FailingSince: ago(time.Minute)}).Age(now), time.Minute)
}
