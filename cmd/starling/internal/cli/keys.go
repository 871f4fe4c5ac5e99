package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/node/health"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// keyHolders has the names of the members that use or accept a key.
type keyHolders struct {
	fingerprint   string
	uses, accepts []string
}

// checkKeys counts the members that use and accept each key, from the replies to top.Method. During a change of the key, this shows whether
// all nodes have finished a round.
func checkKeys(replies []*starlingv1.NodeVerdict) *starlingv1.Finding {
	var members []string
	var keys []*keyHolders
	holders := func(fingerprint string) *keyHolders {
		i := slices.IndexFunc(keys, func(k *keyHolders) bool { return k.fingerprint == fingerprint })
		if i < 0 {
			i, keys = len(keys), append(keys, &keyHolders{fingerprint: fingerprint})
		}
		return keys[i]
	}
	for _, r := range replies {
		var s health.Stats
		if r.GetVerdict() != "replied" || json.Unmarshal(r.GetPayload().GetData(), &s) != nil || s.Key == "" {
			continue // another check reports members that do not reply
		}
		members = append(members, r.GetName())
		holders(s.Key).uses = append(holders(s.Key).uses, r.GetName())
		for _, accepted := range s.Accepts {
			holders(accepted).accepts = append(holders(accepted).accepts, r.GetName())
		}
	}
	slices.SortFunc(keys, func(a, b *keyHolders) int {
		return cmp.Or(len(b.uses)-len(a.uses), strings.Compare(a.fingerprint, b.fingerprint))
	})
	f := &starlingv1.Finding{Ok: true, What: "all members accept each other's key"}
	var saw []string
	for _, k := range keys {
		saw = append(saw, fmt.Sprintf("%s: %d use it, %d accept it", k.fingerprint, len(k.uses), len(k.accepts)))
		rejects := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return slices.Contains(k.accepts, name) })
		if f.GetOk() && len(k.uses) > 0 && len(rejects) > 0 {
			f.Ok, f.Fix = false, fmt.Sprintf("%s uses the key or certificate authority %s, which %s does not accept; correct the older configuration, and finish each round of a change on all nodes before the next one",
				k.uses[0], k.fingerprint, rejects[0])
		}
	}
	f.Saw = strings.Join(saw, "; ")
	return f
}
