// Package compat has only tests. `make compat` builds the last release from the git history and the working tree, and checks
// that programs, configurations and stored files of the release still work, and that sidecars of both form one cluster.
//
// The tests see both versions as a user does: binaries, exported names and published files. They import no package of the
// project, and an addition never fails them. Without the flag -compat, only the tests of the comparisons run.
package compat
