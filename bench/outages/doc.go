// Package outages puts a shop through deployments and outages, with Starling or with an alternative, and measures how
// right its caches stay. It believes only the content of the caches, never what a system reports.
//
// Four caches, two entry points, a load balancer and the servers of a system each have a machine, which is a network
// namespace. The shop changes a page that each cache has, and sends its purge once. operations.go lists what happens to
// the shop, systems.go what runs on the machines, and judge.go what is counted.
//
// In a second shop, workers have the caches in their memory: see workers.go, and reads.go for what is counted there.
//
// The package builds no binary and writes no page.
package outages
