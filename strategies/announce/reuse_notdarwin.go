//go:build unix && !darwin

package announce

import "syscall"

// reuseOptions lacks SO_REUSEPORT, which Linux does not need, and takes as a request to balance the load.
var reuseOptions = []int{syscall.SO_REUSEADDR}
