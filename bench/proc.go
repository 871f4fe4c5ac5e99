package main

import (
	"context"
	"fmt"
	"math"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/starlingmesh/starling/bench/process"
)

// cpuTime returns the user and system time of each process. It reads their clocks (clock_getcpuclockid(3)), because
// /proc has only steps of 10 ms.
func cpuTime(processes []*process.Child) (map[*process.Child]time.Duration, error) {
	times := map[*process.Child]time.Duration{}
	for _, p := range processes {
		var t unix.Timespec
		if err := unix.ClockGettime(int32(^p.PID<<3|2), &t); err != nil {
			return nil, fmt.Errorf("read the CPU time of process %d: %w", p.PID, err)
		}
		times[p] = time.Duration(t.Nano())
	}
	return times, nil
}

// privateMemory returns the resident memory of a process without the pages of its binary, in MiB. The kernel records only the peak of
// both together.
func privateMemory(pid int) (now, peak float64, err error) {
	var values [3]float64
	for i, key := range []string{"RssAnon", "VmHWM", "RssFile"} {
		text, err := procLine(fmt.Sprintf("/proc/%d/status", pid), key)
		if err != nil {
			return 0, 0, err
		}
		if values[i], err = strconv.ParseFloat(strings.TrimSuffix(text, " kB"), 64); err != nil {
			return 0, 0, fmt.Errorf("read the memory of a process: %w", err)
		}
	}
	return values[0] / 1024, max(values[0], values[1]-values[2]) / 1024, nil
}

// machineUse returns how much of the machine's CPU time is in use during a moment, in percent. Between two workloads, that is the work
// of other processes. The load average cannot show this, because it includes the previous workload.
func machineUse() float64 {
	use := watchMachineUse()
	time.Sleep(300 * time.Millisecond)
	return use()
}

// watchMachineUse returns a function that returns the percentage of the machine's CPU time that was in use since then.
func watchMachineUse() func() float64 {
	read := func() (idle, all float64) {
		text, _ := os.ReadFile("/proc/stat") // without it, the result is 100
		var t [8]float64
		_, _ = fmt.Sscanf(string(text), "cpu %f %f %f %f %f %f %f %f", &t[0], &t[1], &t[2], &t[3], &t[4], &t[5], &t[6], &t[7])
		for _, ticks := range t {
			all += ticks
		}
		return t[3] + t[4], all
	}
	idle, all := read()
	return func() float64 {
		idleAfter, allAfter := read()
		return 100 - 100*(idleAfter-idle)/max(1, allAfter-all)
	}
}

// procLine returns the value of the first line "key : value" of a file.
func procLine(file, key string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("read %s: %w", key, err)
	}
	for line := range strings.Lines(string(text)) {
		if k, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(k) == key {
			return strings.TrimSpace(v), nil
		}
	}
	return "", fmt.Errorf("%s has no line %s", file, key)
}

// machine describes the machine. It omits values that it cannot read.
func machine() string {
	words := []string{fmt.Sprintf("%d cores", runtime.NumCPU())}
	if model, err := procLine("/proc/cpuinfo", "model name"); err == nil {
		words = append(words, model)
	}
	if kib, err := procLine("/proc/meminfo", "MemTotal"); err == nil {
		if n, err := strconv.Atoi(strings.TrimSuffix(kib, " kB")); err == nil {
			words = append(words, fmt.Sprintf("%d GiB", (n+1<<19)>>20))
		}
	}
	if release, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		words = append(words, "Linux "+strings.TrimSpace(string(release)))
	}
	return strings.Join(append(words, runtime.Version()), ", ")
}

// settingAtStart describes the machine before a benchmark starts anything. The load average remembers the previous
// benchmark for minutes, so a run that is published first lets it fall.
func settingAtStart(ctx context.Context, isPublished bool) Setting {
	const update = 6 * time.Second // the kernel computes the load average every five seconds
	load := loadAverage()
	if isPublished {
		load = settledLoad(load, func() string {
			say("waiting for the load average to fall from %s", loadAverage())
			pause(ctx, update)
			return loadAverage()
		})
	}
	return Setting{Machine: machine(), Load: load}
}

// settledLoad returns the first load average that is below 1, or that has not fallen because the machine is busy.
func settledLoad(load string, next func() string) string {
	previous := math.Inf(1)
	for {
		value, err := strconv.ParseFloat(load, 64)
		if err != nil || value < 1 || value >= previous {
			return load
		}
		previous = value
		load = next()
	}
}

// loadAverage returns the load average over one minute, to show what else used the machine.
func loadAverage() string {
	text, err := os.ReadFile("/proc/loadavg")
	first, _, _ := strings.Cut(string(text), " ")
	if err != nil {
		return "unknown"
	}
	return first
}
