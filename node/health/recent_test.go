package health

import (
	"testing"
	"testing/fstest"
	"time"
)

func TestIncreasesOfTheLastMinute(t *testing.T) {
	var h history
	start := time.Now()
	for _, c := range []struct{ second, delays, want int }{
		{0, 100, 0}, // the process may be old
		{1, 101, 1}, {5, 110, 10}, {50, 120, 20},
		{64, 120, 10}, // since second 5
		{120, 130, 10},
		{400, 500, 0}, // this process was paused
	} {
		got := h.add(counts{at: start.Add(time.Duration(c.second) * time.Second), delays: uint64(c.delays)})
		if got.delays != uint64(c.want) {
			t.Errorf("after %d seconds: %d, want %d", c.second, got.delays, c.want)
		}
	}
}

func TestThrottledReadsBothVersionsOfCgroups(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	for name, root := range map[string]fstest.MapFS{
		"version 2": {
			"proc/self/cgroup":                         file("0::/kubepods/pod1/c\n"),
			"sys/fs/cgroup/kubepods/pod1/cpu.stat":     file("usage_usec 9\nnr_periods 50\nnr_throttled 12\nthrottled_usec 5000\n"),
			"sys/fs/cgroup/kubepods/pod1/c/cpu.stat":   file("nr_periods 50\nnr_throttled 30\n"),
			"sys/fs/cgroup/kubepods/pod1/c/memory.max": file("1000"),
		},
		"version 1, in a container": {
			"proc/self/cgroup":           file("4:cpu,cpuacct:/docker/1\n3:memory:/docker/1\n0::/\n"),
			"sys/fs/cgroup/cpu/cpu.stat": file("nr_periods 50\nnr_throttled 42\nthrottled_time 7\n"),
		},
	} {
		if n := throttled(root); n != 42 {
			t.Errorf("%s: %d, want 42", name, n)
		}
	}
	if n := throttled(fstest.MapFS{}); n != 0 {
		t.Errorf("another system: %d", n)
	}
}
