package config

import (
	"strings"
	"testing"
)

func TestRepeatNeedsAnotherMethodAsItsRecovery(t *testing.T) {
	recoveries := map[string]string{"delete": "clear", "reload": "reload"}
	var v validation
	v.repetitions([]string{"delete", "reload", "delte"}, recoveries)
	for _, want := range []string{`"reload" is its own recovery`, `"delte" needs an entry in recover`} {
		if len(v.problems) != 2 || !strings.Contains(v.problems.Error(), want) {
			t.Errorf("the problems lack %q: %v", want, v.problems)
		}
	}
}
