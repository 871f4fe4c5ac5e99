// Package sim simulates a cluster: many nodes with the code that runs in production, a network, hosts with
// clocks, discovery and applications. Links can be slow, stall and break, hosts can be partitioned, and nodes
// can crash, stop and return. Invariants are checked after each step.
//
// The simulation is deterministic. It runs in one goroutine, and does not use the system clock or the
// network. All random decisions depend on the seed, so the same seed always gives the same run. Messages are
// encoded and decoded as in production. The checks use only inputs and outputs of the nodes, and what the
// nodes report about themselves.
package sim
