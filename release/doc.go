// Package release has the scripts that build and publish a release. Its only Go code is a test, which copies the next
// version from the file VERSION into the sources and manifests that need it as a literal.
package release

//go:generate go test . -update
