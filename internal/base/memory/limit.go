package memory

import (
	"io/fs"
	"math"
	"strconv"
	"strings"

	"github.com/starlingmesh/starling/internal/base/cgroup"
)

// pageMax is the largest usual size of a page, in bytes. The kernel rounds the limit of a cgroup down to whole pages.
const pageMax = 64 << 10

// Limit returns a function that reads the current memory limit of this process in bytes: the lowest of goLimit and the limits of its cgroups,
// which can change. 0 means no limit. goLimit is GOMEMLIMIT, or math.MaxInt64 if that is not set. root is the root of the file system.
//
// If goLimit is the same as the limit of the cgroup, it is taken for a copy and does not count. Kubernetes does not update such a copy
// when it resizes a pod.
func Limit(root fs.FS, goLimit int64) func() int64 {
	if hard := cgroupLimit(root); goLimit == math.MaxInt64 || hard > 0 && hard <= goLimit && goLimit < hard+pageMax {
		goLimit = 0
	}
	return func() int64 {
		// Above memory.high, the kernel slows the process down.
		return lower(lower(goLimit, cgroupLimit(root)), lowest(cgroup.Read(root, "memory.high", "memory", "memory.high")))
	}
}

// cgroupLimit returns the limit above which the kernel kills the process.
func cgroupLimit(root fs.FS) int64 {
	return lowest(cgroup.Read(root, "memory.max", "memory", "memory.limit_in_bytes"))
}

func lowest(texts []string) (limit int64) {
	for _, text := range texts {
		// "max", or a number near 2^63, means no limit.
		if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil && n < 1<<60 {
			limit = lower(limit, n)
		}
	}
	return limit
}

// lower returns the lower of two limits, of which 0 means none.
func lower(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
