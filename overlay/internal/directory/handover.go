package directory

import (
	"github.com/starlingmesh/starling/overlay/protocol"
)

// HandOver starts an exchange of records with the peers that stay, or with a random member if all peers leave. The node calls it after
// Leave, and repeats it until HandedOver. Otherwise, if many nodes leave at once, the broadcasts about it can be lost with the nodes that
// should forward them. The other members would then report these nodes as down.
func (d *Directory) HandOver(out *protocol.Out) {
	if d.unpublished || d.stopped {
		return
	}
	stays := false
	for i := range d.links {
		if r, ok := d.records.Get(d.links[i].peer); ok && r.isLiving() {
			stays = true
			out.Add(protocol.Send{Link: d.links[i].id, Msg: d.hashes()})
		}
	}
	if stays {
		return
	}
	n := d.records.Len()
	first := d.rng.IntN(n)
	for i := range n {
		if _, r := d.records.At((first + i) % n); r.status == protocol.StatusAlive {
			out.Add(protocol.SendTo{Owner: protocol.OwnerDirectory, Peer: r.entry.Info(), Msg: d.hashes()})
			return
		}
	}
}

// HandedOver reports whether a member that stays has received the records of this node after Leave, or no member stays.
func (d *Directory) HandedOver() bool {
	if d.unpublished || d.stopped || d.living == 0 {
		return true
	}
	for _, id := range d.heirs.IDs() {
		if r, ok := d.records.Get(id); ok && r.isLiving() {
			return true
		}
	}
	return false
}
