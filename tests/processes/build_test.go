package processes

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// build builds a commit from the history of the repository. With go run and -trimpath, the program stays in the
// build cache.
func build(t *testing.T, commit string) string {
	t.Helper()
	dir := t.TempDir()
	if err := exec.CommandContext(t.Context(), "git", "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
		t.Skipf("the history of the repository does not contain the commit %s; run `git fetch --unshallow`: %v", commit, err)
	}
	script := `git -C "$(git rev-parse --show-toplevel)" archive ` + commit + ` | tar -x -C "$1" && ` +
		`cd "$1" && go run -buildvcs=false -trimpath -exec cp ./cmd/starling "$1/starling"`
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", dir).CombinedOutput(); err != nil {
		t.Fatalf("build the commit %s: %v\n%s", commit, err, out)
	}
	return filepath.Join(dir, "starling")
}
