package announce

import "syscall"

// reuseOptions has SO_REUSEPORT too, because macOS otherwise refuses a second socket on the wildcard address.
var reuseOptions = []int{syscall.SO_REUSEADDR, syscall.SO_REUSEPORT}
