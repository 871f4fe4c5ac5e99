package instances

import (
	"fmt"
	"net"
	"strings"

	"github.com/starlingmesh/starling/internal/base/human"
)

// Problem names the instances that make the outcome of a call `unknown`, and both remedies. It is empty if there are
// none. needsForce means that this node has no majority.
func (l LeftOut) Problem(needsForce bool) string {
	if len(l.Instances) == 0 {
		return ""
	}
	shown := l.Instances[:min(len(l.Instances), LeftOutMax)]
	var members, entries []string
	for _, name := range shown {
		if isEntry(name) {
			entries = append(entries, name)
		} else {
			members = append(members, human.ShellWord(name))
		}
	}
	var retire []string
	if len(members) > 0 {
		command := "starling forget "
		if needsForce {
			command += "--force "
		}
		retire = append(retire, "run `"+command+strings.Join(members, " ")+"`")
	}
	if len(entries) > 0 {
		retire = append(retire, "remove "+strings.Join(entries, " ")+" from the list")
	}
	names := strings.Join(shown, " ")
	if more := len(l.Instances) - len(shown); more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return "no sidecar answers for " + names + "; if the application still runs, start its sidecar; if it is retired, " +
		strings.Join(retire, " and ")
}

// isEntry reports whether a name is an entry of a list, which unlike a member is named with its port.
func isEntry(name string) bool {
	_, _, err := net.SplitHostPort(name)
	return err == nil
}
