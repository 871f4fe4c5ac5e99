// Package core combines the state machines of the overlay into one: the views (hyparview), the
// broadcasts (plumtree), the member list (directory), the calls (multicall) and the replicated state (state). It adds the links to
// nodes outside of the active view, and the repair of partitions. It has no I/O, clock, locks or
// logs. The same inputs always give the same outputs.
//
// # Contract for the caller
//
//   - Call Step with each input, with a time that never decreases.
//   - Carry out the returned outputs in their order before the next Step. They are valid until then.
//   - Call Step with Wake when Deadline has passed.
//   - Reply to every Dial with one LinkUp or DialFailed, follow every LinkUp by one LinkDown, and
//     reply to every Dispatch with one LocalResult.
//   - Send the messages of a link before a Hangup closes it.
//
// The ID of a connection is never used again, so a late event of an old connection has no effect.
// The core returns no errors. A mistake of another node becomes an Ignored output with a constant
// reason, which is a label of a metric. A mistake of the caller panics.
//
// # Repair of partitions
//
// HyParView does not reconnect a cluster after a partition, because each side forgets the other
// one. Therefore each connected part of the cluster (component) has a name: the lowest node ID from
// which its nodes receive beacons. A node that receives no beacon of a lower ID for 15 s broadcasts
// its own every 5 s. Nodes compare these names in Ping and Pong, over their links and over probes of
// members that are down and of contacts from discovery. If the names differ, about eight nodes of
// each side open an additional link (bridge), which stays for a minute. A node whose component got a
// lower name then replaces one of its links by a link to a member that has returned.
//
// The cluster probes each contact that is not a living member about every 10 s, with at most about ten
// probes per second in total. It probes members that are down about once per second in total, and each
// one at least every 30 s if they are few. So the end of a partition is detected within seconds, however
// long it lasted.
package core
