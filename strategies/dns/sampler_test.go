package dns

import (
	"strings"
	"testing"
)

func TestOnlyASwapWithANodeThatWasRecentlyMissingProvesSamples(t *testing.T) {
	after := func(responses string) *sampler { // each word is a response, and each letter a node
		s := &sampler{}
		for nodes := range strings.FieldsSeq(responses) {
			s.observe(strings.Split(nodes, ""))
		}
		return s
	}
	for name, c := range map[string]struct {
		s        *sampler
		isProven bool
	}{
		"a returns for c":            {after("ab bc ab"), true},
		"a returns in a shorter one": {after("abc bcd ab"), false},
		"a has returned before":      {after("ab b ab ac"), false},
		"a returns much later":       {after("ab " + strings.Repeat("bc ", goneMax+2) + "ab"), false},
		"no node returns for long":   {after("ab bc " + strings.Repeat("ab ", returnedRounds+1)), false},
	} {
		if c.s.isProven != c.isProven {
			t.Errorf("%s: proven: %t", name, c.s.isProven)
		}
	}
	if s := after("ab bc ab de de de de"); !s.observe([]string{"d", "e"}) {
		t.Error("a deployment has shortened the time for which proven samples count")
	}
}

func TestASamplerRemembersALimitedNumberOfMissingNodes(t *testing.T) {
	s := &sampler{}
	s.observe(ips(goneKeys + 1))
	s.observe(nil)
	if len(s.gone) != goneKeys {
		t.Errorf("it remembers %d, want %d", len(s.gone), goneKeys)
	}
}
