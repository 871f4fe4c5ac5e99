// Package receiver handles the calls that a node receives from others. It runs each call at most once, forwards it, and
// keeps the result for a while, because the caller may ask again. It decides which calls the node accepts. It does not run
// handlers itself.
//
// A call can arrive several times: over several links, repeated by the caller, or delayed. The table of calls and the
// windows of package once recognize it.
//
// Example: B receives a call, and the link breaks before the caller A has the result.
//
//	A -> B  CALL                B passes the request to its application
//	   the link breaks, and the application replies
//	A -> B  ASK                 over a new connection; B does not run the call again
//	B -> A  ANSWER (result)     the kept result
//
// A result "executed: no" is a promise. So a refusal is recorded like any other result, and repeated to later copies of
// the call.
//
// A request above 4 KiB is not part of the CALL. The node fetches it from a node that has it; see payload.go.
package receiver
