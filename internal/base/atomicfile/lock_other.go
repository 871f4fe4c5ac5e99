//go:build !linux && !darwin

package atomicfile

import "os"

func isLockedElsewhere(*os.File) bool { return false }
