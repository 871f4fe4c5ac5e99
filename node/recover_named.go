package node

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/extras/recovery"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A handler can name its own recovery. The node publishes it like one of the key `recover`, which takes precedence. It
// outlasts its worker and its sidecar, because an instance misses calls just while it has no worker.

// setNamed implements rpc.Config.SetRecoveries.
func (r *recoverer) setNamed(byMethod map[string][]string) (err error) {
	for _, method := range slices.Sorted(maps.Keys(byMethod)) {
		for _, name := range byMethod[method] {
			switch {
			case !recovery.IsMethod(name):
				return fmt.Errorf("%.40q is not the name of a method that an application can serve", name)
			case len(recovery.GroupOf(method, name)) > protocol.MaxName:
				return fmt.Errorf("the names %.40q and %.40q are too long together", method, name)
			}
		}
	}
	r.publish(func() {
		named := map[string][]string{}
		maps.Copy(named, r.named)
		maps.Copy(named, byMethod)
		maps.DeleteFunc(named, func(_ string, names []string) bool { return len(names) == 0 })
		count := 0
		for _, names := range named {
			count += len(names)
		}
		if count > recovery.SettingsMax {
			err = fmt.Errorf("the handlers of this node would name %d; the maximum is %d", count, recovery.SettingsMax)
			return
		}
		r.named = named
	})
	return err
}

// namedFor returns a named recovery for each of some methods, for the next sidecar. One is enough to note the misses
// until the workers have registered again.
func (r *recoverer) namedFor(methods []string) map[string]string {
	r.publishing.Lock()
	defer r.publishing.Unlock()
	first := map[string]string{}
	for method, names := range r.named {
		if slices.Contains(methods, method) {
			first[method] = names[0]
		}
	}
	return first
}

// restoreNamed takes what namedFor has returned in the previous sidecar.
func (r *recoverer) restoreNamed(first map[string]string) {
	r.named = map[string][]string{}
	for method, name := range first {
		r.named[method] = []string{name}
	}
}

// namedGroups returns the groups for the named recoveries that the configuration does not override. The caller must
// hold recoverer.publishing.
func (r *recoverer) namedGroups() (groups []string) {
	for _, method := range slices.Sorted(maps.Keys(r.named)) {
		isConfigured := func(group string) bool { return strings.HasPrefix(group, recovery.GroupOf(method, "")) }
		if slices.ContainsFunc(r.settings, isConfigured) {
			continue
		}
		for _, name := range r.named[method] {
			groups = append(groups, recovery.GroupOf(method, name))
		}
	}
	return groups
}
