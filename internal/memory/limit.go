package memory

import (
	"io/fs"
	"math"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/starlingmesh/starling/internal/cgroup"
)

// Limit returns the memory limit of this process in bytes. This is GOMEMLIMIT if it is set, and otherwise the lowest limit of its cgroups.
// 0 means no limit. root is the root of the file system.
func Limit(root fs.FS) int64 {
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 {
		return limit
	}
	return cgroupLimit(root)
}

func cgroupLimit(root fs.FS) (lowest int64) {
	for _, text := range cgroup.Read(root, "memory.max", "memory", "memory.limit_in_bytes") {
		// "max", or a number near 2^63, means no limit.
		if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil && n < 1<<60 && (lowest == 0 || n < lowest) {
			lowest = n
		}
	}
	return lowest
}
