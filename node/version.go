package node

import (
	"regexp"
	"runtime/debug"
	"sync"
)

const module = "github.com/starlingmesh/starling"

// nextVersion is a copy of the file VERSION, which `make generate` writes.
const nextVersion = "0.18.0"

// Version returns the version of this module in the running binary. Between releases, it is the next version with the
// suffix -dev, and the commit if that is known.
func Version() string { return builtVersion() }

var builtVersion = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
			if m.Path == module && m.Replace == nil {
				return nameVersion(m.Version)
			}
		}
	}
	return nameVersion("")
})

// nameVersion returns the name for a version of the module, which Go derives from a tag or else from a commit.
func nameVersion(built string) string {
	const development = "v" + nextVersion + "-dev"
	if built == "" || built == "(devel)" {
		return development
	}
	if commit := regexp.MustCompile(`\d{14}-([0-9a-f]{8})`).FindStringSubmatch(built); commit != nil {
		return development + "+" + commit[1]
	}
	return built
}
