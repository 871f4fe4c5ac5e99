package outages

import (
	"strings"
	"testing"
	"time"
)

func TestAReadIsAsStaleAsTheOldestWriteThatItLacks(t *testing.T) {
	now, v := time.Now(), newVersions()
	for key := range 4 {
		v.written(now.Add(-7*time.Second), key, 1)
		v.written(now.Add(-staleFrom), key, 2)
	}
	v.read(now, []Read{{Version: 0}, {Version: 1}, {Version: 2, IsLoad: true}, {HasFailed: true, IsLoad: true}})
	got := v.finish()
	if want := (ReadFigures{Reads: 4, Stale: 1, StaleSeconds: 7, Loads: 1, Failed: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	row := WorkerRow{Operation: "nothing", System: "starling", ReadFigures: got}
	if table := (WorkerRows{row, row}).Table(); !strings.Contains(table, "| 7.0 | 2 of 8 | 2 | 2 |") {
		t.Errorf("the sums of two seeds are wrong:\n%s", table)
	}
}
