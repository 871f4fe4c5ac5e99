package scenarios

import (
	"net/http"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/node/nodetest"
)

// The payload, the headers, the metadata and the query of a request can each have a secret.
func TestNoOutputRepeatsASecretOfARequest(t *testing.T) {
	const secret = "hush"
	config := hasRoutes + hasGateway + "log: {level: debug}"
	inCluster(t, nodetest.Options{Nodes: 3, Config: config}, func(t *testing.T, w world) {
		w.Node(1).ServeHTTP(8080, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		w.Node(2).ServeHTTP(8080, http.NotFoundHandler())
		n := w.Node(1)
		outputs := map[string]string{}
		for _, command := range []string{
			"multicall site hush --path /?key=hush --header X-Tag:hush --header X-Other:hush --metadata k=hush",
			"multicall site hush --header X-Tag:hush --batch 1",
			"multicall site hush --header X-Tag:hush --stream",
			"multicall site hush --header X-Tag:hush -o json",
			"multicall site --path key=hush",
			"multicall clear --path /?key=hush",
			"multicall site --header hush",
			"call node-3 site hush --header X-Tag:hush",
			"abcast nothing hush --metadata k=hush",
		} {
			outputs[command], _ = w.run(n, command)
		}
		for _, line := range []string{
			"PURGE /all/site/?key=hush", "PURGE /all/nothing?key=hush", "PURGE /all/site/?key=hush&starling-async=true",
		} {
			_, outputs[line] = w.send(n, line, "X-Tag: hush\nX-Other: hush\n", secret)
		}
		w.Sleep(spread)
		outputs["check"], _ = w.run(n, "check")
		for _, n := range w.Nodes() {
			outputs["the log of "+n.Name] = n.Log()
		}
		for name, output := range outputs {
			if strings.Contains(output, secret) {
				t.Errorf("%s: the output has the secret:\n%s", name, output)
			}
		}
	})
}
