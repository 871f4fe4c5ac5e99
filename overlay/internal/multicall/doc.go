// Package multicall runs a call on many nodes and returns exactly one result for each of them. It is a pure state machine:
// it does not send, wait, or run handlers.
//
// It combines these parts. Each one has a package comment with an example:
//
//	caller     the calls that this node makes: targets, verdicts, deadlines
//	receiver   the calls that it receives from others: what it runs, forwards and keeps
//	echo       forwards a call from node to node, and returns the results (echo algorithm)
//	direct     sends a request to one node, and repeats it over other paths
//	once       numbers calls, so that no node runs one twice
//	links      the connections for calls, and the age of messages
//
// Example: A calls all nodes. It has a link to B, and B has a link to C.
//
//	caller of A      selects the targets A, B and C, and sends CALL to B
//	receiver of B    passes the request to its application, and forwards CALL to C
//	receiver of C    passes the request to its application, and returns the result to B
//	receiver of B    returns both results to A
//	caller of A      has a verdict for each target, and ends the call
package multicall
