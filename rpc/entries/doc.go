// Package entries lets local applications use the replicated state (see overlay/internal/state). It implements StateService of the API. It checks
// requests, limits what applications write, deletes their entries when they end, and decides which one of them leads. It does not know
// connections or encodings. Package rpc/state has the entries of all nodes.
//
// # The end of entries
//
// Each entry of a local application has a [Holder], or a time at which it expires unless the application writes it again. When the
// connection of the application breaks, the transport closes its Holder, and all nodes lose its entries. A node that crashes needs
// neither: all nodes hide its entries when the directory declares it down.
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
package entries
