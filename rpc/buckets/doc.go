// Package buckets lets local applications use the replicated state (see overlay/internal/state). It implements StateService of the API. It checks
// requests, limits what applications write, deletes their entries when they end, and decides which one of them leads. It does not know
// connections or encodings.
//
// # The end of entries
//
// Each entry of a local application has a [Holder], or a time at which it expires unless the application writes it again. When the
// connection of the application breaks, the transport closes its Holder, and all nodes lose its entries. A node that crashes needs
// neither: all nodes hide its entries when the directory declares it down.
//
// If several applications hold a key, the entry has the latest of their values. When one of them ends, it gets the latest value of the others.
//
// Entries with another policy than owned belong to no node and no application. They exist until an application deletes them, or until
// the time that it has set.
//
// # Users and limits
//
// Only the user that has written an owned entry can change it. One user can have three quarters of the node's entries, and others can have the
// rest (see package quota). Writes are counted by user and size. An application that writes too fast gets its responses later, and then
// errors. The rules of package permit apply to the names of buckets and roles. Each read of a whole bucket counts in the memory budget
// until the transport has sent it.
//
// # The store
//
// A [Store] keeps the entries that all nodes show for the applications of this node. It finds them by
// bucket and key, numbers their changes for watches, and decides who leads.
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
// A node that wants to lead writes an entry with a turn: the time, or more than the highest turn that it sees for this name. The lowest
// turn leads, and of two equal turns the lower node ID. So a newcomer never takes over from a leader that it knows, whatever its clock shows.
// Each side of a partition has a leader, and after the partition only the one with the higher turn loses its role. For seconds after
// a leader has stopped to respond, there can be two. So a leader is suitable for work that may run twice.
//
// # The files
//
// A [Saver] saves the shared entries of the replicated state, so that settings and counters survive when all nodes
// stop. Each state group has its own file, so a sidecar outside of a group never touches its entries. A save appends
// what has changed. A file is written whole at the start and the stop, once a day, and when it has doubled.
//
// # Files that the node does not read
//
// Neither a mistake in the configuration nor another sidecar in the same folder may delete the last copy of an entry.
// So a sidecar never replaces a file that it has not read. At its start, and whenever another process has changed the
// file, it merges it, or else sets it aside under another name. That happens to a file that is damaged, too large for
// the memory, too old, or from another cluster or environment. Each start looks at those files again, so clusters can
// take turns in a folder. `starling state restore` reads any of them, or its intact blocks.
//
// # Old files
//
// A file is like a node that was suspended since the file was written. Its entries can be merged as long as the other
// nodes remember what was deleted meanwhile, see overlay/internal/state/shared. A file that is older than that is set
// aside, and offered to the overlay, which merges it if the whole cluster was stopped; see overlay/internal/state.
//
// # Errors of the files
//
// The sidecar works without them. Errors are in the log and in [SaverStatus], which `starling check` shows. The last
// complete state stays until the next one is complete.
package buckets
