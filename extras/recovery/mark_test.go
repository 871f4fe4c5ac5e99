package recovery

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"
)

func TestCopiesOfAMarkAreJoinedWithoutALoss(t *testing.T) {
	full := Mark{
		Key: Key{"b", "flush"}, Address: "b:1", IsPod: true, Callers: map[string]int{"a": 3, "c": 1},
		Methods: []string{"ban", "purge"}, IsForAll: true, Since: time.Unix(1, 0), IsCold: true, Then: []string{"warm"},
		Why: whyAge, Adopted: []string{"1"}, Failures: 1, Verdict: "timeout", Problem: "slow", Denied: []string{"c"},
		Recovered: time.Unix(2, 0),
	}
	plain := flushOf("b", "a", "c")
	plain.Since = time.Unix(3, 0)
	tell(t, stories{
		"in either order": func(s *solo) {
			s.want("the full one first", full.merge(plain), full)
			s.want("the plain one first", plain.merge(full), full)
			s.want("with a closed one", full.merge(Mark{}), full)
		},
		"beyond the limit of names, the calls still count": func(s *solo) {
			var names []string
			for n := range 2 * namesMax {
				names = append(names, fmt.Sprint(100+n))
			}
			many := flushOf("b", names...)
			many.Methods = names
			sum := Mark{}.plus(many).plus(flushOf("b", names[1]))
			s.want("callers", slices.Sorted(maps.Keys(sum.Callers)), names[:namesMax])
			s.want("methods", sum.Methods, names[:namesMax])
			s.want("calls", sum.Calls(), len(names)+1)
			s.want("calls of a known caller", sum.Callers[names[1]], 2)
		},
		"a recovery leaves the later calls, and no failure": func(s *solo) {
			s.want("the rest", full.beyond(plain, s.now), Mark{
				Key: full.Key, Address: "b:1", IsPod: true, Callers: map[string]int{"a": 2}, Methods: full.Methods,
				IsForAll: true, Since: s.now, Then: full.Then, Adopted: full.Adopted,
			})
			s.want("open with equal numbers", plain.beyond(plain, s.now).isOpen(), true)
		},
		"a mark covers only its methods, and only while it is open": func(s *solo) {
			s.want("itself", full.covers(full), true)
			s.want("another method", plain.covers(reloadOf("b")), false)
			s.want("when closed", flushOf("b").covers(plain), false)
		},
	})
}
