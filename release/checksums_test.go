//go:build linux

package release

import (
	"os/exec"
	"testing"
)

func TestTheChecksumsOfAPreReleaseHaveNamesThatGitHubKeeps(t *testing.T) {
	const script = `touch "$0/starling_1.0.0~rc.1_amd64.deb" && ./checksums "$0" && cd "$0" && sha256sum -c SHA256SUMS`
	out, err := exec.CommandContext(t.Context(), "env", "LC_ALL=C", "sh", "-c", script, t.TempDir()).CombinedOutput()
	if err != nil || string(out) != "starling_1.0.0.rc.1_amd64.deb: OK\n" {
		t.Errorf("%v: %s", err, out)
	}
}
