// Package echo forwards a call from node to node and returns the results the same way. It implements the echo algorithm
// (Segall 1983, "propagation of information with feedback"; Chang 1982) for one call at one node. It does not run
// handlers, and it does not decide which calls a node accepts.
//
// The caller sends CALL on all its links. A node that receives CALL for the first time takes the sender as its parent and
// sends CALL on all its other links. When all of them have responded and its own handler has finished, it returns the
// results to its parent with ECHO. So the caller knows without a timer when the call has reached all nodes.
//
// Example: A calls B and C, and all three are connected to each other.
//
//	A -> B  CALL            A -> C  CALL
//	B -> A  CALL_ACCEPTED            C -> A  CALL_ACCEPTED         both take A as their parent
//	B -> C  CALL            C -> B  CALL         these cross: each side sees that the other one has the call
//	B -> A  ECHO (B)        C -> A  ECHO (C)
//
// Branches are the links on which a node has sent CALL. A branch is resolved when the other node has sent its ECHO, when
// it has the call from another node (its CALL crosses ours, or it replies CALL_DUPLICATE), or when the link ends. Relay is the part
// of a node that is not the caller: its branches, and the results for its parent.
//
// The paper assumes that nothing fails. These rules are added:
//
//   - Each CALL gets exactly one reply on its own link. The set of branches is fixed when a node sends the call.
//     Otherwise a link that opens meanwhile blocks both sides.
//   - A relay does not wait for all results. It sends those that it has as PART after 2 ms, 16 KiB or 64 results, so one
//     slow handler does not delay the results of others. An empty PART means that the node still works.
//   - Beyond 64 KiB for a call, a relay carries replies only while it has memory and its parent keeps up. Otherwise it
//     reports their sizes, and the caller fetches them.
//   - A relay reports which of its branches are silent or broken. This distinguishes a slow handler from a node that hangs.
//   - A relay that loses the link to its parent is an orphan. It sends its results directly to the caller (ORPHAN_RESULTS).
//   - Each node has less time than its parent, so that its results arrive before the parent's deadline.
//   - If the caller has a link to every target, no node needs to forward the call. This is round OneHop: a target replies
//     with ECHO at once, or with CALL_ACCEPTED after 10 ms. If a target does not respond, the caller repeats the call in round
//     Forwarded. Nodes that have run it do not run it again.
//   - After a flood, the next calls skip the links on which it was a duplicate. This is round Tree. A node sends no
//     CALL_ACCEPTED there, and its first PART waits for 25 ms. If targets are missing, round Repair floods.
package echo
