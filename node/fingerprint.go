package node

import "slices"

// fingerprints identifies the environment of this node in the files that it saves. The first one is that of its present
// key or CA, and the others are those that it also accepts, as while a key is being replaced. With security.insecure,
// there are none. A fingerprint is a short hash of a public key, so it reveals nothing about the secret one.
func (n *Node) fingerprints() []string {
	if n.cfg.Security.Insecure {
		return nil
	}
	own, accepted := n.mesh.Authorities()
	at := slices.Index(accepted, own)
	if at < 0 { // the CA file lacks the CA of this node's own certificate
		return slices.Clone(accepted)
	}
	return slices.Concat([]string{own}, accepted[:at], accepted[at+1:])
}
