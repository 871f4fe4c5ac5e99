// Package state keeps the entries that all nodes show (see overlay/internal/state) for the applications of this node. It finds them by
// bucket and key, numbers their changes for watches, and decides who leads. It does not know the API or what local applications write.
//
// A bucket is the first part of a key in the overlay, so it needs no configuration and exists as long as it has an entry. Several
// nodes can have an entry with the same key, and applications see all of them.
//
// Entries can also belong to no node (see overlay/internal/state/shared). Then the bucket has another [Policy], which decides what applications see
// after several nodes have written the same key.
//
// # Watches
//
// Each change increases the revision of the store. [Store.Since] returns the keys that have changed after a position, each once and
// with its present entries. So a slow watcher needs no queue. It can miss intermediate values, but never the last one. Deleted keys
// are remembered up to a limit. A watcher that is further behind receives all entries again, with Reset.
//
// # Conflicts
//
// If two nodes write a key without having received the value of the other, the entry has both values, see package overlay/internal/state/shared.
// [Store.Conflicts] returns these keys. A member that was down and returns with the same ID was not restarted. So there was a partition, or
// the member was suspended. If at least two of the values were written in this time, both sides have changed the key.
//
// # Leaders
//
// A node that wants to lead writes an entry with a turn: one more than the highest turn that it sees for this name. The lowest turn
// leads, and of two equal turns the lower node ID. So a newcomer never takes over from a leader that it knows. No clock is involved.
// Each side of a partition has a leader, and after the partition only the one with the higher turn loses its role. For seconds after
// a leader has stopped to respond, there can be two. So a leader is suitable for work that may run twice.
package state
