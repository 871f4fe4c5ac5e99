package folder

import (
	"os"
	"testing"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/discoverytest"
)

func TestContract(t *testing.T) {
	discoverytest.RunVirtual(t, func(t *testing.T) discoverytest.Harness {
		dir := t.TempDir()
		source, _ := Config{Path: dir}.Source(discovery.Sidecar{})
		return discoverytest.Harness{
			Strategy: source.Strategy,
			Set: func(addrs ...string) {
				for _, addr := range addrs {
					os.WriteFile(dir+"/"+addr, nil, 0o600)
				}
			},
			Disable: []discoverytest.Fault{func() (mend func()) {
				os.Rename(dir, dir+".away")
				return func() { os.Rename(dir+".away", dir) }
			}},
		}
	})
}
