// Command bench compares Starling with NATS, Redis, Distributed Erlang, Serf and dskit. It measures real processes on
// this machine.
//
// Each workload gets new clusters. The speed of a machine changes within minutes, so the clusters of all systems run at the same time,
// and short measurements of each alternate. Only one system has load at a time. The ratios compare measurements of the same round.
//
// workloads.go lists what is measured. The directory apps has the application of each system, and the package load what these have in
// common. The applications in Python and Node are in the directories bench of the client libraries.
//
// With the argument outages, it measures instead how right caches stay during outages. The package outages has that
// method. With the argument scale, it measures how costs grow with the number of nodes; see scale_steps.go.
// With the argument breadth, it measures the CPU time of each feature through each interface; see breadth_features.go.
package main
