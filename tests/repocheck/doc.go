// Package repocheck has the tests that check the repository as a whole: the layers of imports, the purity of the state
// machines, the form of tests, and the names that pages and messages mention. They read the source and run none of it.
//
// This package is not public API, and can change in any release.
package repocheck
