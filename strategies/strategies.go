// Package strategies lists the discovery strategies that the starling binary contains. Each strategy is a package below this one. A
// program that needs only some of them imports those, so that it links neither Kubernetes nor Serf.
package strategies

import (
	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/strategies/announce"
	"github.com/starlingmesh/starling/strategies/dns"
	"github.com/starlingmesh/starling/strategies/exec"
	"github.com/starlingmesh/starling/strategies/file"
	"github.com/starlingmesh/starling/strategies/gossip"
	"github.com/starlingmesh/starling/strategies/http"
	"github.com/starlingmesh/starling/strategies/kubernetes"
	"github.com/starlingmesh/starling/strategies/static"
)

// Kinds lists the kinds of sources in the order of the documentation. Each kind has the name of its package, so it has only letters and
// digits.
func Kinds() []discovery.Kind {
	return []discovery.Kind{
		{Name: "static", Main: "contacts", Defaults: func() discovery.Options { c := static.Default(); return &c }},
		{Name: "dns", Main: "names", Defaults: func() discovery.Options { c := dns.Default(); return &c }},
		{Name: "file", Main: "path", Defaults: func() discovery.Options { c := file.Default(); return &c }},
		{Name: "http", Main: "url", Defaults: func() discovery.Options { c := http.Default(); return &c }},
		{Name: "exec", Main: "command", Defaults: func() discovery.Options { c := exec.Default(); return &c }},
		{Name: "kubernetes", Main: "services", Defaults: func() discovery.Options { c := kubernetes.Default(); return &c }},
		{Name: "gossip", Main: "join", Defaults: func() discovery.Options { c := gossip.Default(); return &c }},
		{Name: "announce", Main: "", Defaults: func() discovery.Options { c := announce.Default(); return &c }},
	}
}
