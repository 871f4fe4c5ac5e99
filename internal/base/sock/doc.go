// Package sock accepts connections, and reads and writes stream sockets with less CPU time than package net.
//
// The Go runtime prepares for each system call that can block. In a process that was idle, this wakes a monitor thread
// (runtime.sysmon), which then runs for a while. Reads and writes of sockets never block in Go, so this package does not announce
// them to the runtime. An idle sidecar in a cluster of 16 needs 10 to 25 % less CPU time because of this, and a multicall 10 to 20 %.
package sock
