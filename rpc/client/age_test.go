package client

import (
	"testing"
	"testing/fstest"
	"time"
)

func TestTheAgeOfTheProcessIsReadFromProc(t *testing.T) {
	const stat = "7 (a) b) R 1 7 7 0 -1 4194304 82 0 0 0 0 0 0 0 20 0 1 0 9999 2703360 287\n"
	for name, test := range map[string]struct {
		stat, uptime string
		want         time.Duration
	}{
		"Linux":                    {stat, "103.00 50.00\n", 3 * time.Second},
		"a container's own uptime": {stat, "5.00 1.00\n", 0},
		"no uptime":                {stat, "", 0},
		"another system":           {"", "", 0},
	} {
		proc := fstest.MapFS{"self/stat": {Data: []byte(test.stat)}, "uptime": {Data: []byte(test.uptime)}}
		if got := processAge(proc); got != test.want {
			t.Errorf("%s: the age is %v, want %v", name, got, test.want)
		}
	}
}
