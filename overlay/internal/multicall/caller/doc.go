// Package caller keeps the calls that this node makes: the targets of each call, what is known about them, and the verdict
// that each one gets. It decides how a call is sent, when a target is called again over another path, and when the call
// ends. Packages echo and direct do the sending.
//
// Example: A calls B, C and D. C hangs, and the link between B and D is broken.
//
//	A -> B, C   CALL                         A has links to B and C
//	B -> A      ECHO (B replied)             verdict of B: replied
//	   C sends nothing, and no node reports D, so A calls D directly
//	A -> D      ASK
//	D -> A      ANSWER (D replied)           verdict of D: replied
//	   the deadline passes
//	                                         verdict of C: timed_out, or unreachable without a receipt
//
// # How a call is sent
//
//	form         when                                                 how
//	one hop      A has a link to most targets                         CALL only to the targets
//	forwarded    calls to all nodes, or to many                       CALL along all links, see package echo
//	tree         the same, after such a flood                         CALL along the links that it needed, see tree.go
//	individual   calls to a few nodes                                 ASK to each target, see package direct
//
// A call in one hop or on the tree is flooded if it stalls; see progress.go. The ID stays the same, so no node runs
// it twice. A caller that calls many nodes more than three times in 10 s gets connections to those without a
// link; see onehop.go.
//
// In one hop, the few targets that have no link or are late get an ASK, and the flood waits for half of the timeout.
// In an overloaded cluster, all waits before a second copy are longer, see links/waits.go, and its connections have a
// budget.
//
// Targets that a forwarded call did not reach are called directly, as soon as the call has reached all others.
//
// # Verdicts
//
// The targets are fixed when the call starts. Each one gets exactly one verdict:
//
//	verdict        what the caller knows                              executed
//	replied        the handler's reply                                yes
//	delivered      the broadcast arrived, as far as confirmed         yes, or maybe
//	app_error      the handler's error                                yes
//	result_lost    it replied, but the kept reply was dropped         yes
//	no_handler     the target reports that no application serves it   no
//	overloaded     the target reports that a limit is reached         no
//	rejected       the target refused (draining, size, too late)      no
//	handler_gone   the application disconnected during the request    maybe
//	timed_out      a receipt, but no reply in time                    no if the target canceled it in its queue, else maybe
//	lost           a receipt, then the node went down or restarted    maybe
//	down           it was down before / went down during the call     no / maybe
//	left           it left the cluster during the call                no if the target reports so, else maybe
//	unreachable    no receipt                                         no if no byte was sent, else maybe
//	abandoned      the caller canceled, or had enough replies         no or maybe
//	not_attempted  a local limit or the deadline, before sending      no
//
// "Executed: no" is a promise: the handler did not run and will not run for this call. It has three sources only: the
// target refused, and has recorded that; no byte of the call was written to any connection, and no flood can follow;
// or the call itself excludes the target.
//
// Users repeat a call by the name of a node, so the promise also covers a new process with the name of the target. The
// call carries that name, or lists its targets; see exclude.go and hasNamesake.
package caller
