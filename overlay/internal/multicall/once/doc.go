// Package once numbers calls and remembers their numbers, so that no node runs a call twice. It does not know what a call
// contains, and it does not run or keep anything.
//
// The caller numbers its calls with a Sequence. Each message of a call contains the lowest number that is still open. Each
// node has a Window for each caller, with the numbers that it has seen. It forgets all numbers below the lowest open one,
// because everything below it counts as seen. So a window needs little memory, however many calls there are.
//
// Example: node B receives calls of A, one of them twice.
//
//	A -> B  call 7, lowest open 7      new: B runs it             seen: 7
//	A -> B  call 8, lowest open 7      new: B runs it             seen: 7-8
//	A -> B  call 7, lowest open 7      seen: B does not run it
//	A -> B  call 9, lowest open 9      new: B runs it             seen: below 9, and 9
package once
