package permit

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/rpc/api"
)

// Problem is a mistake in a rule.
type Problem struct {
	Key  string // for example api.rules[0].name
	What string
}

// Check returns the mistakes in a list of rules. provesNames reports whether the certificate of a node proves its name.
func Check(rules []Rule, provesNames bool) []Problem {
	var all []Problem
	for i, r := range rules {
		add := func(key, format string, args ...any) {
			all = append(all, Problem{fmt.Sprintf("api.rules[%d]%s", i, key), fmt.Sprintf(format, args...)})
		}
		if why := checkPattern(r.Name); why != "" {
			add(".name", "%s", why)
			continue
		}
		if !r.hasServe() && !r.hasCall() && !r.hasNodes() {
			add("", "has no effect; set serve_uids, call_uids, call_nodes or deny_nodes")
		}
		nodes := ".call_nodes"
		if r.CallNodes == nil {
			nodes = ".deny_nodes"
		}
		for _, list := range []struct {
			key string
			has func(Rule) bool
			why string
		}{
			{".serve_uids", Rule.hasServe, checkUIDs(r.ServeUIDs)}, {".call_uids", Rule.hasCall, checkUIDs(r.CallUIDs)},
			{nodes, Rule.hasNodes, checkNodes(slices.Concat(r.CallNodes, r.DenyNodes), provesNames)},
		} {
			decides := slices.IndexFunc(rules[:i], func(e Rule) bool { return list.has(e) && matches(e.Name, r.Name) })
			switch {
			case !list.has(r):
			case list.why != "":
				add(list.key, "%s", list.why)
			case decides >= 0:
				add(list.key, "has no effect, because api.rules[%d] (%s) already decides for all these names; put this rule before it", decides, rules[decides].Name)
			}
		}
	}
	return all
}

func checkUIDs(uids []int) string {
	for _, uid := range uids {
		if uid < 0 || int64(uid) >= math.MaxUint32 {
			return fmt.Sprintf("%d is not a user ID", uid)
		}
	}
	return ""
}

func checkNodes(patterns []string, provesNames bool) string {
	for _, p := range patterns {
		if p == "" || strings.Contains(strings.TrimSuffix(p, "*"), "*") {
			return fmt.Sprintf("%q must be the name of a node, or the beginning of names and a *", p)
		}
	}
	if !provesNames {
		return "requires security.identity per_node; otherwise a node can use any name"
	}
	return ""
}

func checkPattern(name string) string {
	switch rest := strings.TrimSuffix(name, "*"); {
	case name == "":
		return "required; set the name of a method or topic, or the beginning of names and a *"
	case strings.Contains(rest, "*"):
		return fmt.Sprintf("%q can have a * only at the end", name)
	case api.BuiltIn(rest):
		return fmt.Sprintf("%q: names that begin with %s belong to the sidecar, and all users and nodes can call them", name, api.BuiltInPrefix)
	case rest != "" && api.CheckName(rest) != "":
		return fmt.Sprintf("%q %s", name, api.CheckName(rest))
	default:
		return ""
	}
}
