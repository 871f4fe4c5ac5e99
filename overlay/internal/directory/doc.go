// Package directory keeps the member list of a node, and decides which members are down.
// It stores what each node publishes about itself, detects nodes that do not respond,
// agrees with other nodes before it declares one down, and repairs differences between
// the member lists of peers.
//
// It is a state machine without I/O, clock and locks. Its methods append the messages to
// send, the connections to open and the events to report to a protocol.Out.
//
// The protocol is based on SWIM (Das, Gupta, Motivala, DSN 2002) with incarnations and
// suspicion, and on Lifeguard (Dadgar, Phillips, Currey, 2017) with local health and the
// shorter suspicion timeout. That several observers must agree is an idea of Rapid (Suresh
// et al., USENIX ATC 2018). There are three differences to SWIM:
//
//   - A node pings its peers in the active view instead of random members.
//   - A committee decides about a suspect. Every node can compute its members.
//   - A node publishes changes by reliable broadcast instead of appending them to pings.
//
// # Identity
//
// A node ID is the beginning of the hash of a public key. The process creates the key when
// it starts, proves it in every handshake, and signs its entry and its opinions with it. The
// caller of this package verifies the signatures of all received records. Entry.Started is its first incarnation: the
// wall clock in milliseconds, or a higher value if a process with the same name had one. Of
// two processes with one name, the one with the later start is the newer one. The
// incarnation increases each time a node returns after it was declared down.
//
// # One process for each name
//
// A process keeps its name while it responds. The rule is the same for a shared key and for
// one certificate per node:
//
//   - Before a new process takes its name, it probes the living members that have this name.
//     If one of them responds under this name, the new process ends and reports the address.
//     So if two machines have one name, the first one stays.
//   - After a restart the old process does not respond: the probe is refused, or it ends after
//     ProbeTimeout if the machine is down too. Then the new process takes the name, and declares
//     the old one down.
//   - A process that is alone is in no member list. So a new process also ends if a handshake
//     shows an older one with its name.
//   - A process that was replaced while it did not respond (it was stopped or partitioned) ends
//     when it finds the newer one. The same holds for two processes that took one name on both
//     sides of a partition.
//
// A message of a third node never ends a process. It only causes a probe of the process that
// may have the name, and the handshake of that process decides. With one certificate
// per node the handshake proves the name. With a shared key every member is trusted to use
// its own name.
//
// Applications see each name up once. A second process with the name is reported when the
// first one has ended.
//
// # Replicated data
//
// A record has three kinds of data about a node. Copies can be merged in any order, because
// each kind has one author or only grows:
//
//   - The entry is written by the node itself. The higher incarnation wins, and then the higher
//     version.
//   - An opinion accuses the node or denies an accusation. It applies to one incarnation and
//     version of the entry. Each author has one opinion, with a counter.
//   - The incarnation up to which the node was declared down. Any member can be its author.
//
// The status is derived from them. If several apply, the first one of left, down, suspect and
// alive counts. An accused node publishes a higher version of its entry, which makes all
// opinions invalid. A node that was declared down returns with the next incarnation.
//
// # Failure detection
//
// Each link has a Ping once per second; see takeTurns. If a connection breaks and the peer then
// refuses a new one, the evidence is strong, unless the peer responds to a second probe after
// ConfirmAfter. If three pings in a row have no Pong and a new connection fails, the evidence
// is weak. A node with evidence publishes an accusation. Then a
// committee probes the accused node: the first three members by a hash of the accused node's
// ID, and after each second the next three. Three accusers declare the node down, or all
// members if there are fewer. A single accuser declares it down after Lifeguard's timeout. A
// node that receives a Pong for a Ping that it sent after the accusation publishes a denial,
// which outweighs all accusers for 5 s. So one bad link cannot declare a node down.
//
// Other nodes may be unable to connect to a member, because of a firewall or a wrong address.
// So if a member has replied to an accusation before, a failed connection alone does not accuse
// it again: for 30 s at first, and up to 10 minutes later, unless another member goes down (see isTrusted). A
// node also tries to connect to each peer that opened their link, and reports the result to the
// peer in its pings.
//
// A node whose own event loop was delayed, or that has no links, does not accuse others. Members
// without a link to a living node are found by probes of random members. Such probes become more
// frequent when many nodes go down (a sweep). The number of concurrent probes increases with each
// quick result and decreases with each timeout, because on a busy machine the probes themselves
// cause timeouts.
//
// If several members are slow but alive, or many are joining, a node needs more evidence and makes fewer probes, see
// package overload.
//
// A report that may be from the other side of a partition takes effect only if its member does not refute it within
// 3 s, or 15 s on a strained node; see grace.go.
//
// If a process has returned 16 times after it was declared down, other nodes ignore statements that it is down again for 10 s
// after each return, see settle.go. Otherwise one hostile member could keep others out.
//
// # Distribution and repair
//
// Changed records are broadcast on stream 0. Ping and Pong have a digest of all records. If the
// digests keep differing, the node with the lower ID sends SyncHashes with the hashes of 256 buckets, and
// both nodes exchange the records of the buckets that differ in SyncRecords messages
// (anti-entropy). A long list is sent in windows, see transfer.go, and a new node fetches it from
// one peer, see request.go. Records of members that are down or have left are kept for 24 hours, or until
// Forget. They do not expire while half of the members are down. Then a
// tombstone is kept for 7 days, so that an old copy of the record cannot restore the member. A new
// node receives only the newest tombstones, see tombstonesFor. A member that never responded is kept only for a
// minute, see newcomer.go.
package directory
