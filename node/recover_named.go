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
func (r *recoverer) setNamed(methods []string, recoveries map[string]string) (err error) {
	for _, method := range slices.Sorted(maps.Keys(recoveries)) {
		switch name := recoveries[method]; {
		case !recovery.IsMethod(name):
			return fmt.Errorf("%.40q is not the name of a method that an application can serve", name)
		case len(recovery.GroupOf(method, name)) > protocol.MaxName:
			return fmt.Errorf("the names %.40q and %.40q are too long together", method, name)
		}
	}
	r.publish(func() {
		named := map[string]string{}
		maps.Copy(named, r.named)
		for _, method := range methods {
			delete(named, method)
		}
		maps.Copy(named, recoveries)
		if len(named) > recovery.SettingsMax {
			err = fmt.Errorf("this node would have %d methods with one; the maximum is %d", len(named), recovery.SettingsMax)
			return
		}
		r.named = named
	})
	return err
}

// namedFor returns the named recoveries of some methods, for the next sidecar.
func (r *recoverer) namedFor(methods []string) map[string]string {
	r.publishing.Lock()
	defer r.publishing.Unlock()
	named := maps.Clone(r.named)
	maps.DeleteFunc(named, func(method, _ string) bool { return !slices.Contains(methods, method) })
	return named
}

// namedGroups returns the groups for the named recoveries that the configuration does not override. The caller must
// hold recoverer.publishing.
func (r *recoverer) namedGroups() (groups []string) {
	for _, method := range slices.Sorted(maps.Keys(r.named)) {
		isConfigured := func(group string) bool { return strings.HasPrefix(group, recovery.GroupOf(method, "")) }
		if !slices.ContainsFunc(r.settings, isConfigured) {
			groups = append(groups, recovery.GroupOf(method, r.named[method]))
		}
	}
	return groups
}
