package hyparview

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// candidate is a node of the passive view.
type candidate struct {
	info protocol.PeerInfo
	met  time.Time // when this node last communicated with it; zero: never
}

// hearOf adds a node about which another node or the directory has reported.
func (v *Views) hearOf(now time.Time, info protocol.PeerInfo) {
	if !v.isDown(now, &info) {
		v.addPassive(info, time.Time{})
	}
}

// addPassive adds a node to the passive view, unless it is a peer. If the view is full, a random node
// is removed.
func (v *Views) addPassive(info protocol.PeerInfo, met time.Time) {
	if info.ID.IsZero() || info.ID == v.self.ID || len(info.Addrs) == 0 || v.active.Has(info.ID) {
		return
	}
	if c, ok := v.cooling.Get(info.ID); ok && c.down != alive && info.Incarnation > c.down {
		v.cooling.Delete(info.ID) // the node has returned
	}
	if old, ok := v.passive.Get(info.ID); ok {
		if info.Incarnation < old.info.Incarnation {
			info = old.info
		}
		met = deadline.Later(met, old.met)
		v.passive.Delete(info.ID) // its name can be different
	}
	if !v.makeNameFree(&info) {
		return
	}
	v.passive.Put(info.ID, candidate{info: info, met: met})
	for v.passive.Len() > v.cfg.Passive {
		if id, _ := v.passive.At(v.rng.IntN(v.passive.Len())); id != info.ID {
			v.passive.Delete(id)
		}
	}
}

// makeNameFree removes an older process with the same name from the passive view. It returns false if
// a peer or a newer process has the name (H1).
func (v *Views) makeNameFree(info *protocol.PeerInfo) bool {
	if info.Name == "" {
		return true
	}
	if info.Name == v.self.Name || v.peerWithNameOf(info) != nil {
		return false
	}
	for id, c := range v.passive.All() {
		if c.info.Name == info.Name {
			if c.info.Incarnation >= info.Incarnation {
				return false
			}
			v.passive.Delete(id)
			return true // no other one has the name
		}
	}
	return true
}

// peerWithNameOf returns the link to a peer with the same name and another ID, or nil.
func (v *Views) peerWithNameOf(info *protocol.PeerInfo) *link {
	if info.Name == "" {
		return nil
	}
	for id, l := range v.active.All() {
		if l.peer.Name == info.Name && id != info.ID {
			return l
		}
	}
	return nil
}

// prefer adds the nodes that another node named in a Refuse or Bye. They are asked first.
func (v *Views) prefer(now time.Time, nodes []protocol.PeerInfo) {
	v.preferred = v.preferred[:0]
	for _, info := range nodes[:min(len(nodes), v.cfg.Redirect)] {
		v.hearOf(now, info)
		if v.passive.Has(info.ID) {
			v.preferred = append(v.preferred, info.ID)
		}
	}
}

// redirect returns other nodes for a node that was refused. They are peers only. The passive view can
// have other nodes that were refused, and if these connected to each other, they would form a second
// cluster.
func (v *Views) redirect(refused peer.ID) []protocol.PeerInfo {
	var nodes []protocol.PeerInfo
	for _, i := range v.sample(v.active.Len(), v.cfg.Redirect) {
		if id, l := v.active.At(i); id != refused {
			nodes = append(nodes, l.peer)
		}
	}
	return nodes
}

// redirectEvicted returns other nodes for a peer that is evicted: first the node that takes its place,
// and then random nodes of both views.
func (v *Views) redirectEvicted(evicted peer.ID, by *protocol.PeerInfo) []protocol.PeerInfo {
	var nodes []protocol.PeerInfo
	if by != nil {
		nodes = append(nodes, *by)
	}
	all := v.activeInfos()
	for _, c := range v.passive.All() {
		all = append(all, c.info)
	}
	for _, i := range v.sample(len(all), len(all)) {
		if len(nodes) == v.cfg.Redirect {
			break
		}
		if id := all[i].ID; id != evicted && (by == nil || id != by.ID) {
			nodes = append(nodes, all[i])
		}
	}
	return nodes
}

func (v *Views) activeInfos() []protocol.PeerInfo {
	infos := make([]protocol.PeerInfo, 0, v.active.Len()+v.passive.Len())
	for _, l := range v.active.All() {
		infos = append(infos, l.peer)
	}
	return infos
}

// recentlyMet returns the nodes of the passive view with which this node communicated lately. Only
// these are sent to other nodes. Otherwise nodes that are down would never disappear from the passive
// views.
func (v *Views) recentlyMet(now time.Time) []protocol.PeerInfo {
	var nodes []protocol.PeerInfo
	for _, c := range v.passive.All() {
		if now.Sub(c.met) < v.metFor() {
			nodes = append(nodes, c.info)
		}
	}
	return nodes
}

// metFor is the time for which a node counts as recently met. In this time each node of the passive
// view is probed once.
func (v *Views) metFor() time.Duration { return time.Duration(v.cfg.Passive) * v.cfg.ShuffleEvery }
