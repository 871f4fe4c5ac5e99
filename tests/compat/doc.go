// Package compat has only tests. `make compat` builds the last release from the git history, and checks that its
// programs, documented examples, configurations and files work with the working tree, and that sidecars of both form
// one cluster. Package stored checks the files of all releases.
//
// The tests see both versions as a user does: binaries, exported names and published files. An addition never fails
// them, and a name that the release marks as deprecated may be gone. Without the flag -release, only the tests of the
// comparisons run.
//
// This package is not public API, and can change in any release.
package compat
