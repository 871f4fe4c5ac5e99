package memory

import (
	"math"
	"sync"
	"testing"
	"testing/fstest"
)

func TestTheLowestCgroupLimitApplies(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"no cgroups": {nil, 0},
		"version 2": {map[string]string{
			"proc/self/cgroup": "0::/kubepods/pod1/c1\n", "sys/fs/cgroup/kubepods/pod1/c1/memory.max": "134217728\n",
			"sys/fs/cgroup/kubepods/pod1/memory.max": "max\n",
		}, 128 << 20},
		"version 2, the parent is lower": {map[string]string{
			"proc/self/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/b/memory.max": "134217728\n", "sys/fs/cgroup/a/memory.max": "67108864\n",
		}, 64 << 20},
		"version 2, a container that sees itself as the root": {map[string]string{
			"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "1000000\n",
		}, 1_000_000},
		"version 1, with the path on the host": {map[string]string{
			"proc/self/cgroup":                             "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n0::/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes":   "134217728\n",
			"sys/fs/cgroup/cpu,cpuacct/memory.max":         "5\n",
			"sys/fs/cgroup/memory/other/memory.limit_in_b": "7\n",
		}, 128 << 20},
		"version 1 without a limit": {map[string]string{
			"proc/self/cgroup": "4:memory:/\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			root := fstest.MapFS{}
			for file, text := range c.files {
				root[file] = &fstest.MapFile{Data: []byte(text)}
			}
			if got := cgroupLimit(root); got != c.want {
				t.Errorf("got %d, want %d", got, c.want)
			}
		})
	}
}

func TestConcurrentWorkReleasesEverything(t *testing.T) {
	const size = 1 << 20
	b := New(size)
	var wg sync.WaitGroup
	for range 50 {
		wg.Go(func() {
			for range 1000 {
				if b.Begin(300_000) {
					if b.Take(100_000) {
						b.Give(100_000)
					}
					b.Give(300_000)
				}
			}
		})
	}
	wg.Wait()
	if b.Used() != 0 {
		t.Errorf("%d bytes are still in use", b.Used())
	}
}

func TestNewRequestsLeaveMemoryForResults(t *testing.T) {
	const mib = 1 << 20
	b := New(8 * mib)
	if !b.Begin(4*mib) || b.Fits(mib) || b.Begin(mib) || !b.Take(4*mib) || b.Take(mib) {
		t.Errorf("new requests can use half of the budget, and results the rest: %v", b)
	}
	if !b.Begin(100) || !b.Take(100) || !b.Fits(100) {
		t.Errorf("a small request is rejected because of large ones: %v", b)
	}
	empty := New(mib)
	if !empty.Begin(2 * mib) {
		t.Error("a large request does not fit into an empty budget")
	}
}

func TestTheLimitFollowsTheCgroup(t *testing.T) {
	const mib, unset = 1 << 20, math.MaxInt64
	for name, c := range map[string]struct {
		goLimit       int64
		hard, high    string
		before, after int64
	}{
		"resized":                  {unset, "268435456", "max", 128, 256},
		"memory.high":              {unset, "134217728", "67108864", 128, 64},
		"no limit any more":        {unset, "max", "max", 128, 0},
		"GOMEMLIMIT is a copy":     {128*mib + 100, "268435456", "max", 128, 256},
		"GOMEMLIMIT is higher":     {200 * mib, "268435456", "max", 128, 200},
		"GOMEMLIMIT is lower":      {100 * mib, "268435456", "max", 100, 100},
		"resized below GOMEMLIMIT": {100 * mib, "67108864", "max", 100, 64},
	} {
		hard, high := &fstest.MapFile{Data: []byte("134217728\n")}, &fstest.MapFile{Data: []byte("max\n")}
		limit := Limit(fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": hard, "sys/fs/cgroup/memory.high": high}, c.goLimit)
		before := limit()
		hard.Data, high.Data = []byte(c.hard), []byte(c.high)
		if after := limit(); before != c.before*mib || after != c.after*mib {
			t.Errorf("%s: %d bytes, and then %d", name, before, after)
		}
	}
}
