// Package hyparview decides to which nodes a node keeps links. It has a small active view
// (peers with an open link, five by default) and a larger passive view (members to try when a
// link is lost, thirty by default).
//
// It is a state machine without I/O, clock and locks. The caller reports events, and the
// package appends the actions to carry out to a protocol.Out.
//
// It implements HyParView (Leitão, Pereira, Rodrigues: "HyParView", DSN 2007, and technical
// report TR-07-13). The messages are:
//
//   - Join asks a contact for a place in its active view. A forward join then takes the new node
//     through the cluster by random walks (section 4.2).
//   - Neighbor asks a node for a place in its active view (section 4.3). The response to Join and
//     Neighbor is Accept or Refuse.
//   - Shuffle exchanges parts of both views with a node at the end of a random walk, so that the
//     passive views stay up to date (section 4.4). The response is ShuffleReply.
//   - Bye announces the end of a link.
//
// # Differences from the paper
//
// Simulations without these differences showed defects:
//
//   - A link is a connection. Requests and responses use it, and closing it is the only way to
//     disconnect. The DISCONNECT message of the paper can leave a link that only one side knows.
//   - Every request gets a response. A node becomes a peer only after it has accepted. Otherwise
//     nodes that cannot be reached fill the views.
//   - A full contact evicts a peer for a joining node, as in the paper, but only if its own links
//     are not new. Otherwise it names other nodes, because a thousand nodes that start together
//     would evict each other. An evicted peer asks the joining node, so three contacts fill its
//     view, and only a contact with new links sends forward joins.
//   - In a large cluster, a contact that most nodes use names random members, and the joining node
//     joins those; see seeds.go. That needs fewer handshakes than the paper's random walks.
//   - In a large cluster, the passive view replaces failed peers, but a place that stays free is
//     offered to random members.
//   - A node that leaves introduces its peers to each other in pairs.
//   - A forward join that ends at a full node splits an edge: that node accepts the joining node,
//     evicts one peer, and names the joining node to this peer. The joining node gets two links,
//     and no other node loses one.
//   - Only a node with fewer than two links may request a place with high priority, which evicts
//     another peer. Otherwise evictions cause more evictions.
//   - The active view is filled to its maximum, not to a minimum. A cluster whose nodes stop at the
//     minimum can split into parts without any failure.
//   - A node fills its view at once after a failure, and at the next tick after an eviction or a
//     refusal. A node that failed, refused or evicted this node is not asked again during its cool-down.
//   - A link that is no longer necessary drains before it closes, so that calls on it can finish.
//   - A shuffle contains only members and nodes with which this node has communicated. Otherwise
//     nodes that are down would stay in the passive views, because nodes would send them to each
//     other again and again.
//   - With an odd number of nodes, not every node can have the maximum number of links. A node below
//     the floor (four links) starts a random walk for itself. A node at or above the floor waits
//     until another node has a free place.
//
// # Simultaneous connections
//
// The accepting node counts a link from the request on, and the connecting node from the response on.
// If two nodes connect to each other at the same time, they keep the connection that the node with
// the lower ID opened. In all other cases the newest request wins, because a node that asks again has
// lost the old connection.
package hyparview
