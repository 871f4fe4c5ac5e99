package cluster

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
)

// previousCommit is the previous release, 0.17.0.
const previousCommit = "41ea96ec"

// downloadPrevious checks out the previous release, and fetches its modules, because the tests have no network.
func downloadPrevious(ctx context.Context, repository string) error {
	const script = `mkdir "$2" && git archive "$1" | tar -x -C "$2" && go -C "$2" mod download`
	download := exec.CommandContext(ctx, "sh", "-c", script, "sh", previousCommit, built(previousCommit))
	download.Dir = repository
	if out, err := download.CombinedOutput(); err != nil {
		return fmt.Errorf("download the modules of commit %s: %w: %s", previousCommit, err, out)
	}
	return nil
}

// previousChart returns the chart of the previous release. It builds the image that the chart names, and loads it.
func (w *world) previousChart() string {
	w.t.Helper()
	image := filepath.Join(w.t.TempDir(), "image.tar")
	build := exec.CommandContext(w.t.Context(), "go", "run", "./release/image", "-o", image, "-arch", runtime.GOARCH)
	build.Dir = built(previousCommit)
	out, err := build.CombinedOutput()
	w.must("build the previous image: "+string(out), err)
	for _, n := range it.Nodes {
		w.must("load the previous image", n.Import(w.t.Context(), image))
	}
	return filepath.Join(build.Dir, "charts", "starling")
}
