package buckets

import (
	"slices"
	"strings"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
)

// namedMax is the maximum number of nodes that an error names.
const namedMax = 3

// checkGroup returns an error if a bucket belongs to a state group that this node is not in. An empty result would look like an empty bucket.
func (s *Service) checkGroup(bucket string) *api.Error {
	_, group, hasGroup := strings.Cut(bucket, "@")
	if !hasGroup || slices.Contains(s.cfg.Groups, group) {
		return nil
	}
	if why := api.CheckStateGroup(group); why != "" {
		return api.Errorf(api.BadRequest, "bucket %.40q: the text after @ names a state group, and %s", bucket, why)
	}
	var nodes []string
	tag := protocol.StateGroupTag(group).Key
	for _, m := range s.mesh.Roster().Members {
		if _, in := m.Entry.Tag(tag); in && m.TakesPart() {
			nodes = append(nodes, m.Entry.Name)
		}
	}
	if len(nodes) == 0 {
		return api.Errorf(api.NotInGroup, "bucket %.40q belongs to the state group %s, and no running node is in this group", bucket, group)
	}
	slices.Sort(nodes)
	if len(nodes) > namedMax {
		nodes = append(nodes[:namedMax], "…")
	}
	return api.Errorf(api.NotInGroup, "bucket %.40q exists only on the nodes of the state group %s: %s", bucket, group, strings.Join(nodes, ", "))
}
