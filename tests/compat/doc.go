// Package compat has only tests. `make compat` builds each release from the git history, and checks that its programs,
// documented examples, configurations and stored files work with the working tree, and that sidecars of both form one
// cluster.
//
// The tests see both versions as a user does: binaries, exported names and published files. An addition never fails
// them. One run checks the release in the flag -release. Without it, only the tests of the comparisons run.
//
// This package is not public API, and can change in any release.
package compat
