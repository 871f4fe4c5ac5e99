package config

import (
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/strategies/gossip"
)

// The example of the release 976aa8e has every key of that release. Those of the sources are in comments.
func TestTheExampleOfTheFirstReleaseIsAccepted(t *testing.T) {
	example, err := os.ReadFile("testdata/976aa8e.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if c := mustParse(t, string(example)); c.Tuning != Default().Tuning {
		t.Errorf("the defaults of the release give %+v", c.Tuning)
	}
	withSources := regexp.MustCompile(`(?m)^  #   `).ReplaceAllString(strings.Replace(string(example), "sources: []", "sources:", 1), "    ")
	c := mustParse(t, withSources)
	if len(c.Discovery.Sources) != len(Kinds) {
		t.Fatalf("%d sources, want %d", len(c.Discovery.Sources), len(Kinds))
	}
	warnings := map[string]string{}
	for _, w := range c.Warnings {
		warnings[strings.NewReplacer("[1]", ".dns", "[6]", ".gossip").Replace(w.Key)] = w.What
	}
	for old, next := range deprecated {
		if what := warnings[old]; what == "" || !strings.Contains(what, next.key) {
			t.Errorf("%s: the warning %q does not name %q", old, what, next.key)
		}
	}
}

func TestDeprecatedKeysGiveTheirValuesToTheSuccessors(t *testing.T) {
	t.Setenv("PEERS", "9")
	old := mustParse(t, `
overlay: {active: "${PEERS}", leave: &wait 7s, dial_timeout: *wait, floor: 2}
limits: {handshake: 8s, handshakes: 11, links: 99, write_stall: 3s}
api: {answer_bytes: 9MiB}
detection:
tuning:`)
	want := mustParse(t, `
shutdown_timeout: 7s
api: {reply_bytes: 9MiB}
tuning: {peers: 9, dial_timeout: 7s, handshake_timeout: 8s, handshakes_max: 11, links_max: 99, write_timeout: 3s}`)
	if changed := NeedRestart(old, want); len(changed) > 0 || len(want.Warnings) > 0 {
		t.Errorf("%v differ, and the successors have the warnings %v", changed, want.Warnings)
	}
}

func TestASuccessorOverridesTheDeprecatedKey(t *testing.T) {
	c := mustParse(t, "overlay: {active: 9}\ntuning: {peers: 7}")
	want := []Problem{{"f", 1, "overlay.active", "deprecated and ignored; remove it, because tuning.peers is set"}}
	if c.Tuning.Peers != 7 || !reflect.DeepEqual(c.Warnings, want) {
		t.Errorf("peers %d, warnings %v", c.Tuning.Peers, c.Warnings)
	}
}

func TestTheWordsForLeaveAfterBecomeDurations(t *testing.T) {
	t.Setenv("LEAVE", "converged")
	for keys, want := range map[string]time.Duration{
		"leave_after: never":                           0,
		"leave_after: never, converged_for: 1m":        0,
		"converged_for: 1m":                            0,
		"leave_after: converged":                       30 * time.Second,
		"converged_for: 1m, leave_after: converged":    time.Minute,
		"leave_after: '${LEAVE}', converged_for: 2m":   2 * time.Minute,
		"leave_after: 5s, converged_for: 2m":           5 * time.Second,
		"leave_after: converged, converged_for: null ": 30 * time.Second,
	} {
		c := mustParse(t, "discovery: {sources: [{kind: gossip, "+keys+"}]}")
		if got, ok := c.Discovery.Sources[0].Options.(*gossip.Config); !ok || got.LeaveAfter != want || len(c.Warnings) == 0 {
			t.Errorf("%s: got %+v with the warnings %v, want %v", keys, got, c.Warnings, want)
		}
	}
}

func TestMistakesInDeprecatedKeysAreErrors(t *testing.T) {
	for text, want := range map[string]string{
		"overlay: {active: 99}":                            "overlay.active: must be between 3 and 32",
		"overlay: {actve: 5}":                              "overlay.actve: unknown key",
		"overlay: {active: 5, active: 6}":                  "overlay.active: duplicate key",
		"overlay: 5":                                       "overlay: unknown key",
		"overlay.active: 5":                                "overlay.active: unknown key",
		"discovery: {sources: [{kind: static, ndots: 1}]}": "discovery.sources[0].ndots: unknown key",
		"discovery: {sources: [{kind: gossip, leave_after: converged, converged_for: 0s}]}": "converged_for: must be between 1s and 1h",
	} {
		if _, err := Parse("f", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}
