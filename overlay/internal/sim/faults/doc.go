// Package faults simulates clusters with random faults. A seed determines the number of nodes, the latency of the network, the
// kinds of faults, how often they occur, and the quality of discovery. Most seeds have only some kinds of faults, because
// then each kind occurs more often (swarm testing: Groce et al., ISSTA 2012).
//
// The invariants are checked during all faults. Then the faults end for some of the nodes. These must become one cluster
// again, and stay one. The other nodes stay broken. If a simulation fails, Shrink finds a smaller one that fails too.
//
// Successors is a schedule for one situation that these faults are too short for: nodes restart during a long outage.
package faults
