package sim

import (
	"encoding/binary"
	"hash/fnv"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// sign signs a statement of the node.
func (n *Node) sign(s protocol.Statement) {
	wire.Sign(s, func(text []byte) protocol.Proof { return proofOf(n.ID, text) })
}

// proofOf returns what replaces a signature: the ID of the node and a hash of the text.
func proofOf(id peer.ID, text []byte) protocol.Proof {
	h := fnv.New64a()
	_, _ = h.Write(text)
	b := make([]byte, protocol.ProofLen)
	copy(b, id[:])
	binary.BigEndian.PutUint64(b[peer.IDLen:], h.Sum64())
	return protocol.Proof(b)
}

func verifyProof(text []byte, proof protocol.Proof) peer.ID {
	id := peer.ID([]byte(proof[:peer.IDLen]))
	if proof != proofOf(id, text) {
		return peer.ID{}
	}
	return id
}

// isForged checks D12. In production, the receiver closes the connection to the sender of a forged statement.
func (w *World) isForged(n *Node, m protocol.Message) bool {
	if !w.cfg.Signed {
		return false
	}
	err := wire.Check(m, verifyProof)
	if err != nil && n.core != nil {
		w.Fail("D12: %v sends a forged statement: %v", n, err)
	}
	return err != nil
}
