package cli

import (
	"regexp"
	"strings"
	"testing"
)

// TestTopListsNodesWithoutStatistics uses a simulated cluster: node a has no handler, and the others reply with
// other data.
func TestTopListsNodesWithoutStatistics(t *testing.T) {
	socket := newSidecar(t)
	text, err := run(t.Context(), "top", "--interval", "100ms", "--socket", socket)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`(?m)^a +alive +no reply \(no_handler\)`, `(?m)^c +alive +replied with statistics that this version cannot read`,
		`^NAME .*\na `, `\n3 alive`,
	} {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("nothing matches %s:\n%s", want, text)
		}
	}
	for args, want := range map[string]string{"--sort size": "use trouble, name", "--interval 1ms": "the minimum is 100ms"} {
		if _, err := run(t.Context(), append([]string{"top", "--socket", socket}, strings.Fields(args)...)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", args, err)
		}
	}
}
