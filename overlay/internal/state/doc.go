// Package state replicates small entries to all nodes: who is online, which services run
// where, who leads. An entry is a key with a value. It belongs to the node that wrote it, its
// owner, and other nodes never change it. Two nodes can have an entry for the same key. Each
// node keeps a replica of the entries of every other node, so reading needs no network.
//
// It is a state machine without I/O, clock and locks, like the directory. It decides neither
// which nodes are alive, which the directory does, nor what several entries for one key mean,
// which the layer above does.
//
// # Promises
//
//   - R1: A replica is exactly what the owner had at one version, never a mixture of two.
//   - R2: A replica never goes back to an earlier version. An entry that was deleted or replaced
//     does not return.
//   - R3: A node shows the entries of an owner while the directory has the owner as alive or
//     suspect. If an owner returns after it was down, the node shows only entries that the owner
//     still had when it returned.
//   - R4: After a partition or lost messages, one exchange with an up-to-date neighbor is enough
//     to be up to date. When nothing changes any more, all nodes show the same entries.
//   - R5: Every table has a limit in bytes. A refused write has no effect on any node.
//   - R12: A new node is synced only when a synced node has sent it all entries, or no such node exists. This holds for each group too.
//   - R13: A leaving node waits until another member has all its shared entries, or reports which ones are not confirmed.
//   - R17: A cluster that was stopped for any time starts with its saved entries. An old file revives no key in a
//     cluster that its node reaches before it decides.
//
// There is no promise about two nodes that write the same key at the same time, because both
// entries exist. A write can be lost if its node crashes before another node has received it,
// but then the entry would have disappeared anyway.
//
// # Versions
//
// The version of an owner counts its changes. It starts at 0, because a process never uses the
// node ID of an earlier one. Each entry has the version at which it was written.
//
// An owner broadcasts its changes as updates (StateUpdate). The first change is sent at once.
// After an update, changes are collected for up to 10 ms, and only the last one of each key is sent.
// This pause is shorter after few changes in a small cluster. An update names the version that it
// follows. A node applies it only to a replica with this version. Otherwise an earlier update is
// missing, and the node pulls.
//
// # Exchange
//
// A node sends a digest of the versions of all living owners to its peers in the active view
// (StateDigest): when a link comes up, every 5 s, and a second after a pull if it has
// brought changes that did not arrive as updates since. It sends none while no application in the
// cluster has used the state. If digests differ, the node that receives the digest pulls:
//
//   - StatePull has the versions of all its replicas.
//   - StateReplicas is the response. For each owner with a higher version, it has the entries
//     that were written after the version of the pull, and the versions of the older entries that
//     still exist. The receiver deletes all others. So deleted entries leave nothing behind
//     that has to be stored, and expire.
//   - A response has about 1 MiB. If there is more, the node pulls again with its new versions.
//     No node keeps any state about an exchange, so it can break off at any moment.
//
// While applications write, digests differ although nothing is missing, because updates are on
// their way. So a node pulls at the first digest of a link, at a digest that was sent after a
// pull, after a missing update, and otherwise only if a digest differs twice in a row. It pulls
// from one peer at a time, so a new node does not receive everything from each of its peers.
//
// # Owners that are down
//
// If the directory declares an owner down, or the owner leaves, its entries are hidden on every
// node. No entry needs a heartbeat or an expiry time. The replica stays while the directory has the
// owner's record, so that only changes have to be sent after a partition.
//
// An owner that was declared down returns with a higher incarnation. During the partition it may
// have deleted entries, and other nodes would show them again until they receive the update. So
// each update has the owner's incarnation, and an owner that has a new incarnation sends an
// update, even without changes. A hidden replica is shown again only when it has the
// incarnation that the directory has. A node that never had the owner as down continues to
// show its replica.
//
// # Signatures
//
// Other nodes forward the entries of an owner, and must not be able to change them. So the owner signs each version once (StateHead): a
// hash of all its entries, and a hash of the update. The link that receives a message checks the signature, and the hash of an update or of a
// complete replica. A wrong one shows that the peer is hostile, because correct nodes check before they forward. If a response has only the
// changes since an earlier version, this package compares the result with the signed hash, and otherwise requests all entries.
//
// A hostile peer can still send an old version. Nodes that have a newer one ignore it. Others have a newer one after the next exchange with
// another peer.
//
// # Limits
//
// All entries of one owner fit into one message (OwnerBytes), so a replica is always replaced in
// one step. A node ignores larger replicas, because it could not forward them. If a node reaches
// TotalBytes, it refuses its own writes, drops hidden replicas, and then ignores replicas of other
// nodes for a minute, which a metric counts.
//
// # Entries that belong to no node
//
// Settings and counters outlive the node that wrote them. Package shared merges their copies, and
// explains how. They use the exchange of this package: the update of a node has the shared entries
// that it has written, the digest includes them, and a pull has the hashes of 256 buckets of
// entries. The response has all entries of the buckets that differ, in several messages if necessary.
// A response can arrive at any time, because merging twice has no effect.
//
// # Old files
//
// Nodes remember a deletion for three days, so an older file could revive a key. But while all nodes are stopped,
// nothing is deleted or forgotten. To separate the two cases, nodes exchange and save two dates (protocol.Origin):
// when the first of them started without a recent file, and the date of the newest old file that any of them had.
//
// For three days after it began, a cluster forgets nothing, so it knows all deletions of the three days before its
// newest file. Meanwhile it accepts each file that is no older than that. An older cluster accepts none.
//
// A node decides when it has met a peer and is synced, or when discovery names no other node. So a node that was
// retired long ago revives keys only if it decides before it meets any node that knows better.
//
// # Alternatives
//
// Entries with an owner could be shared entries too. But then a deleted entry would have to be
// remembered, and a living node would have to delete the entries of one that is down. With
// one owner, replicas are independent, the directory already forgets members safely, and no wall
// clock is needed. The model spec/State.tla checks R1 to R4.
//
// # State groups
//
// [States] divides the replicated state into the part that all nodes have, and one part for each state group. A state group
// is a set of nodes with buckets that the other nodes do not have. The name of such a bucket ends with the group: "carts@shop". So nodes
// cannot disagree about where a bucket belongs. A node names its groups in its tags, and keeps them until it ends.
//
// Each part is a [State], with the same promises. The groups of a node share one set of limits: with a fixed share for each, a node that
// joins one more group could not keep the entries that it has. [States] decides only where the messages of a
// group go.
//
// # Promises for groups
//
//   - R11: A node outside of a group receives no message of this group, and shows none of its entries.
//
// A group is no protection against other members, because each one can name any group in its tags.
//
// # The ring of a group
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
// A new node pulls from its neighbors until one responds that is synced itself. Otherwise, two new nodes could copy nothing from each other,
// and a rolling update would stop the last node that has the entries. If all neighbors are new, and no member has started earlier, the
// node is the first one, and is synced. For the common part, discovery must also name no other node that may have entries.
package state
