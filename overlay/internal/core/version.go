package core

import "github.com/starlingmesh/starling/overlay/protocol"

// knows reports whether the peer of a link knows a message. A node with an older protocol version would close the connection.
func (l *link) knows(m protocol.Message) bool {
	return l.version >= protocol.VersionGroups || protocol.GroupOfMessage(m) == ""
}
