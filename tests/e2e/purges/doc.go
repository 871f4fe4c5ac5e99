// Package purges runs the files of docs/how-to/run-purges-in-production.md with Debian's Varnish, nginx and HAProxy.
// Each machine of the guide is a network namespace with the printed address. The tests change only paths, the names of
// the nodes and the secret, and need root.
package purges
