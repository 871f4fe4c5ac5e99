// Package delivery is the protocol of casts and abcasts between nodes. It decides in which order applications get messages,
// when they get a gap instead, which nodes a busy topic is sent to, and when a sender must wait.
//
// A [Machine] is pure: it reads no clock, has no timer or lock, and sends nothing. Its driver passes it the outputs of the
// overlay and the messages of applications, carries out each [Output] in order, and calls Wake at the deadline. It does not
// know applications, sessions or encodings of the API. overlay/wire/PROTOCOL.md specifies its messages, and wire.go has
// their bytes.
//
// # How a message travels
//
// The address of an abcast is its topic, or its method after a slash. The overlay delivers the broadcasts of a sender in
// order, so the position of a broadcast decides the order of an address in all three ways:
//
//   - Usually the message itself is broadcast.
//   - A message with a confirmation or a selection broadcasts only a header. Its body travels in a call, and the receiver
//     delivers it in the place of the header (order.go).
//   - A busy topic with few subscribers has a route: its messages travel in calls to those nodes alone, and
//     checkpoints state how many are confirmed (route.go and reader.go). If a subscriber does not confirm them, the
//     sender broadcasts them after all, and ends the route.
//
// Small messages in quick succession share a broadcast or a call (gather.go).
//
// A cast travels in a call, and names the previous cast to the same node (casts.go).
//
// # When a gap appears
//
// A gap replaces a message that is known to be lost. It also appears if a sender ends and its last messages cannot be
// known. Each node publishes the addresses that it has sent to, so that such a gap concerns only those (gaps.go).
//
// # When a sender waits
//
// A sender waits for nodes that have not received its earlier messages, and for applications with a backlog at the same
// address. Package flow has these rules, and pressure.go connects them to the other nodes.
package delivery
