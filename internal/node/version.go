package node

import (
	"runtime/debug"
	"sync"
)

const module = "github.com/starlingmesh/starling"

// Version returns the version of this module in the running binary, or "devel" if it was built without one.
func Version() string { return builtVersion() }

var builtVersion = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
			if m.Path == module && m.Replace == nil && m.Version != "" && m.Version != "(devel)" {
				return m.Version
			}
		}
	}
	return "devel"
})
