package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/starlingmesh/starling/bench/process"
)

// loopbackBytes returns the bytes of all packets so far in the network namespace of a process, with their headers.
func loopbackBytes(pid int) (float64, error) {
	counters, err := procLine(fmt.Sprintf("/proc/%d/net/dev", pid), "lo")
	if err != nil {
		return 0, err
	}
	received, _, _ := strings.Cut(counters, " ")
	return strconv.ParseFloat(received, 64)
}

// connections returns the number of established TCP connections of each process. All are in one network namespace.
func connections(processes []*process.Child) ([]float64, error) {
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp", processes[0].PID))
	if err != nil {
		return nil, err
	}
	const ( // see proc_net(5)
		stateColumn = 3
		inodeColumn = 9
		established = "01"
	)
	isOpen := map[string]bool{}
	for line := range strings.Lines(string(table)) {
		columns := strings.Fields(line)
		isOpen["socket:["+columns[inodeColumn]+"]"] = columns[stateColumn] == established
	}
	counts := make([]float64, len(processes))
	for i, p := range processes {
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", p.PID)) // the pattern is valid
		for _, path := range descriptors {
			if target, err := os.Readlink(path); err == nil && isOpen[target] {
				counts[i]++
			}
		}
	}
	return counts, nil
}
