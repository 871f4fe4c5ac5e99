// Package groups divides the replicated state into the part that all nodes have, and one part for each state group. A state group
// is a set of nodes with buckets that the other nodes do not have. The name of such a bucket ends with the group: "carts@shop". So nodes
// cannot disagree about where a bucket belongs. A node names its groups in its tags, and keeps them until it ends.
//
// Each part is a [state.State], with the same promises. The groups of a node share one set of limits: with a fixed share for each, a node that
// joins one more group could not keep the entries that it has. This package decides only where the messages of a
// group go. It is a state machine without I/O, clock and locks.
//
// # Promises
//
//   - R11: A node outside of a group receives no message of this group, and shows none of its entries.
//   - R12: A new node is synced only when it has the entries of its groups, if a living, synced node has them. It waits for at most a minute.
//
// A group is no protection against other members, because each one can name any group in its tags.
//
// # The ring
//
// The nodes of a group are rarely peers in the active view, so they use direct links. Each node sorts the living nodes of the group
// by ID, and regards the list as a ring. No message is necessary for this, because each node has the member list.
//
// An update names the part of the ring to which its receiver must forward it. The receiver divides this part among the nodes at the
// distances 1 to 8, 16, 24 … 64, 128 and so on (El-Ansary, Alima, Brand, Haridi: Efficient Broadcast in Structured P2P Networks, IPTPS
// 2003). So each node receives one copy, after one hop with up to 9 nodes, and after at most two hops with 64. If a node cannot be
// reached, the sender takes over its part.
//
// An update can get lost, for example in a node that hangs. So a node exchanges digests with its neighbors, which are the nodes at
// the distances 1, 2, 8, 64 … in both directions, and pulls what it lacks.
//
// # New nodes
//
// A new node waits for the member list, and then pulls from its neighbors until one responds that is synced itself. Otherwise, two new nodes
// could copy nothing from each other, and a rolling update would stop the last node that has the entries. If all nodes are new, the one that
// started first is synced after any complete pull.
package groups
