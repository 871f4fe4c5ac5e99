// Package scenarios has only tests. They run whole clusters in virtual time (see package nodetest), use them through the Go client
// and the commands, and assert the times that the documentation promises. Tests that need signals, users, cgroups, terminals or
// another version are in tests/processes.
package scenarios
