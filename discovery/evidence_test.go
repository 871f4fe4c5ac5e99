package discovery

import (
	"testing"
	"time"
)

func TestASourceOfSeedsWithdrawsOnlyAMemberThatHadEnded(t *testing.T) {
	for name, c := range map[string]struct {
		source Source
		steps  string // u: the member is up; d: it is down; w: the source withdraws it; f: its record is forgotten
		want   bool
	}{
		"after its end":         {Source{SelfOptional: true}, "udw", true},
		"and for good":          {Source{SelfOptional: true}, "udwf", true},
		"while it lives":        {Source{SelfOptional: true}, "uwd", false},
		"and later":             {Source{SelfOptional: true}, "uwdf", false},
		"before it returns":     {Source{SelfOptional: true}, "udwud", false},
		"before it returns, 2":  {Source{SelfOptional: true}, "udwfud", false},
		"it is not heard":       {Source{SelfOptional: true, DropsRunning: true}, "udw", false},
		"it is not heard, 2":    {Source{SelfOptional: true, DropsRunning: true}, "udwf", false},
		"a complete list knows": {Source{}, "uwdf", true},
	} {
		f := newFixture(t, c.source)
		f.r.observe(f.now, 0, Partial{Candidates: peers("a")})
		for _, step := range c.steps {
			switch step {
			case 'u':
				f.r.up("node-a", []string{addr("a")})
			case 'd':
				f.r.end(f.now, "node-a", wentDown)
			case 'w':
				f.r.observe(f.now, 0, Delta{Withdrawn: []string{"a"}})
			case 'f':
				f.now = f.now.Add(time.Hour)
				f.r.tick(f.now)
			}
		}
		if got := f.r.withdrawn([]string{addr("a")}); got != c.want {
			t.Errorf("%s: withdrawn is %t", name, got)
		}
	}
}

func TestSamplesAreEvidenceAtAnErrorBelowOneInAThousand(t *testing.T) {
	f := newFixture(t, Source{})
	f.r.observe(f.now, 0, Partial{Candidates: peers("a b c d e f g h i j"), Sample: true})
	draw := func(size int) time.Time {
		f.now = f.now.Add(time.Second)
		f.r.observe(f.now, 0, Partial{Candidates: peers("a b c d e f g h"), Sample: true, Drawn: size})
		return f.r.inventory(f.now).SampledFrom
	}

	// Eight of eleven: (3/11)^5 is 0.0015, and (3/11)^6 is 0.0004.
	first := f.now.Add(time.Second)
	for n, size := range []int{8, 8, 0, 0, 8, 8, 8} {
		if from := draw(size); !from.IsZero() {
			t.Fatalf("sample %d is evidence already", n+1)
		}
	}
	if from := draw(8); !from.Equal(first) {
		t.Errorf("the evidence begins at %v, want the first of six samples", from)
	}
	if from := draw(8); !from.Equal(first.Add(time.Second)) {
		t.Errorf("the evidence begins at %v, want the second of seven samples", from)
	}
}
