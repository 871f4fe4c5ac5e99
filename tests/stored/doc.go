// Package stored has only tests. They open files that releases have written, and check their content and their effect
// on a node. Each test runs in virtual time at the moment when its file was written, so no sample expires.
// testdata/README.md lists the samples.
//
// This package is not public API, and can change in any release.
package stored
