package directory

import "github.com/starlingmesh/starling/overlay/protocol"

// RequestRecords asks a peer for all records that differ. The last message of its response is a SyncRecords without More.
func (d *Directory) RequestRecords(id protocol.LinkID, out *protocol.Out) {
	out.Add(protocol.Send{Link: id, Msg: d.hashes()})
}

// HasName reports whether this node has checked that no other process has its name.
func (d *Directory) HasName() bool { return !d.unpublished }
