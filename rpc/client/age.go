package client

import (
	"bytes"
	"io/fs"
	"strconv"
	"time"
)

// processAge reads the time since the start of this process from Linux's /proc. It returns 0 if that is unknown.
func processAge(proc fs.FS) time.Duration {
	const tick = 10 * time.Millisecond // USER_HZ is 100 on all platforms of Go
	const startField = 19              // this is starttime, counted after the program's name

	stat, _ := fs.ReadFile(proc, "self/stat") // a missing file has no fields
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) <= startField {
		return 0
	}
	ticks, err := strconv.ParseInt(string(fields[startField]), 10, 64)
	if err != nil || ticks == 0 { // a sandbox that imitates /proc may leave the field at 0
		return 0
	}
	times, _ := fs.ReadFile(proc, "uptime") // a missing file has no number
	seconds, _, _ := bytes.Cut(times, []byte(" "))
	uptime, err := time.ParseDuration(string(seconds) + "s")
	if err != nil {
		return 0
	}
	// The kernel rounds down, which would make a request from just before the start look missed.
	started := time.Duration(ticks+1) * tick
	return max(0, uptime-started)
}
