// Package rpc connects the local applications with the overlay. It makes the calls of applications, gives requests and messages
// from other nodes to the applications that serve them, and limits what all of this costs. Its requests, results and frames are the
// messages of package starlingv1. Package rpc/local transports them, and package rpc/delivery has the protocol of casts and abcasts
// between nodes. Package rpc does not open sockets, does not store anything on
// disk, and never makes the overlay wait for an application.
//
// An application's call goes to the overlay through [Mesh.Submit]. Results and requests arrive in [Service.Handle], on the event
// loop of the overlay, and wait in the queues of an [App]. The transport takes them from there when the application is ready. What
// does not fit into a queue is rejected, is reported as a gap, or ends the session of the application. Nothing is dropped silently.
package rpc
