package cluster

import "testing"

// The multicall and the abcast exit with 0 only if each pod has run the handler.
func TestTheHelmCommandsOfTheMainReadmeWork(t *testing.T) {
	newWorld(t).follow("README.md", "## On Kubernetes", "")
}
