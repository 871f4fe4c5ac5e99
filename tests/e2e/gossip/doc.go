// Package gossip tests the gossip strategy with real sidecars and with the agent of HashiCorp Serf, which it installs from a Debian
// package.
package gossip
