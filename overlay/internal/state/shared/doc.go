// Package shared has the entries of the replicated state that belong to no node: settings, which
// outlive the node that wrote them, and counters. Every node has a copy of each entry and can
// write it at any time, also during a partition. Package state sends the entries to other nodes.
//
// # Promises
//
//   - R6: A copy shows exactly the writes that it has received and that no received write has
//     replaced. The order in which it received them does not matter.
//   - R7: What was replaced or deleted does not return, if every change reaches all nodes within
//     RememberFor (3 days). This includes nodes that are partitioned or suspended.
//   - R8: A counter is the sum of all additions that no deletion has removed.
//   - R9: Every table has a limit in bytes. A refused write has no effect.
//   - R10: An entry that has expired is hidden on all nodes, and does not return without another write.
//   - R18: An expired counter needs no memory after 20 seconds, if all its copies expire by themselves. Its counts do
//     not join a later counter with the same key.
//
// # Values
//
// Each value has its writer and a time stamp, which is higher than every stamp that the writer has
// seen for the key. So a later write always has a higher stamp, whatever the clocks show. A write
// replaces the values that its writer has seen. If two nodes write without having seen the other's
// value, both values exist until the next write. The layer above decides what that means:
//
//   - lww: the value with the highest stamp is the result. The other one has lost. Its writer finds it
//     in the entry for RememberFor.
//   - siblings: the application reads all values and writes one that replaces them.
//
// To know that a value was replaced, and is not new, an entry has for each writer the stamp up to
// which its values are known (Replaced). A value in only one of two copies stays if the other copy
// does not know it. Nodes always send all of this. So entries are independent of each other,
// and messages can get lost, arrive twice and in any order. These are version vectors as in Riak,
// with time stamps in place of counters, because the stamps also show when a part can be forgotten.
//
// The list has room for 256 writers. The earliest of further ones become one element, the floor: every value up to its stamp counts as known.
// So nothing returns. The price is that a value which a copy has not received while 255 other processes wrote the key counts as replaced.
//
// In lww, a value below the floor would lose anyway, so the floor can only hide a conflict. There each write also moves the writers that are
// gone into the floor, and a setting does not grow with deployments. It leaves out the time since a member went missing.
//
// In lww, a deletion is a version too, because it must win over older writes that its writer has not
// seen. In siblings, such writes stay.
//
// # Counters
//
// An entry has a count for each lane, which only the process that holds the lane changes, so nothing is lost or
// counted twice. A deletion removes all counts that began before it. This includes what other nodes
// add until they receive the deletion.
//
// # Lanes
//
// A lane has the ID of the process that used it first. A process that leaves seals its counts, and gives the lane to a node that stays. A new
// process asks for a spare lane before its first addition. So a counter has as many counts as processes have counted at the same time,
// however often they are replaced (R14). Two rules keep this safe without consensus, and spec/Lanes.tla checks them:
//
//   - Only its holder passes a lane on, and only once. A lane can get lost, but never has two holders.
//   - A process continues the count of a predecessor only if the count has the seal of its own generation. Then it has the last state.
//     Otherwise it begins another count.
//
// A seal is a stamp, so nodes that know no lanes merge such counts correctly. The lane of a process that crashes is lost, because other nodes
// cannot distinguish a crash from a partition. Its counts are combined after four days, see Forgetting.
//
// # Restoring a counter
//
// Saved counts keep their writers and stamps, and merge like those of another node. So it does not matter how often and
// where a file is restored. Only a deleted counter returns as one new count, which begins just after the deletion.
// A combined count no longer shows its parts. If it may include saved counts, the restore is refused.
//
// # Expiry
//
// A write can set the time at which the entry expires. It is a part of the value, so all nodes end the value at the same time, by their
// clocks, and no node has to delete it. With lww, the expired value becomes a deletion, which is remembered like any other. With siblings, it
// counts as replaced.
//
// A counter expires at the latest time that any addition has set. Until then, all additions stay in the sum. An expired counter is hidden, and its counts
// stay: if this node was partitioned or suspended, others may have added meanwhile, and then the sum returns with their additions. The first
// addition to an expired counter deletes it and begins another one.
//
// A rate limit with a new key for each minute would fill the memory with such counters. So a node drops one 10 to 20
// seconds after its end, if each count has always had an expiry and the key has no remembered deletion. Any other copy
// then expires too, and nothing has to defeat it. The price is that an addition whose own expiry has passed may not
// return after a partition. Expired values stay, because they must still win over older ones.
//
// # Forgetting
//
// Each change has a time stamp. RememberFor after it, all copies have received it. Then they forget
// deletions and replaced values, and combine the sums of processes that have not counted since. A
// process begins a new sum after a third of this time without additions, so no sum changes while
// some copies have already combined it. Memory therefore depends on the writes of the last days, and
// not on the number of processes that have ever existed.
//
// Until then, deleted and expired keys have an allowance of their own. So a deletion always makes room for a new entry, and
// a bucket accepts no new keys when its deleted keys need more memory than is left for the other buckets.
//
// # Wrong clocks
//
// Stamps from the future are accepted, so copies stay equal, and a later write wins because it has a higher stamp. Such a key is only
// remembered for longer. A clock that is ahead by more than 3 hours must not destroy anything on other nodes:
//
//   - A node combines counts only if another process has agreed with its clock since the clock last jumped, or after RememberFor.
//   - Nodes ignore that a value has expired too early on another node. That node forgets it too when its clock is set back, and pulls the value.
//
// # Alternatives
//
// One version vector for all entries, as in delta-CRDTs, needs no memory for deleted entries. But
// then updates have to be applied in causal order, copies have to be compared and replaced as a
// whole, and the vector has an element for every process that has ever written. Its element can only
// be removed after some time too. Here a deleted key needs about 350 bytes for 3 days, which is
// acceptable for settings. Keys that come and go all the time should be owned entries.
package shared
