package outages

import (
	"os"
	"strings"
	"testing"
)

func TestStarlingHasTheConfigurationOfTheGuide(t *testing.T) {
	guide, err := os.ReadFile("../../docs/how-to/purge-varnish.md")
	if err != nil {
		t.Fatal(err)
	}
	instance, gateway, err := configurations(string(guide), "127.0.0.2")
	if err != nil {
		t.Fatal(err)
	}
	printed, _, _ := strings.Cut(instance, "http: {listen:")
	if !strings.Contains(string(guide), "```yaml\n"+printed+"```") {
		t.Errorf("the guide does not print this block:\n%s", printed)
	}
	if strings.Contains(gateway, "${VARNISH}") || !strings.Contains(gateway, "${GATEWAY") {
		t.Errorf("an entry point must have a gateway and no route, but has:\n%s", gateway)
	}
}
