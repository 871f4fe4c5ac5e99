package cli

import (
	"bytes"
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// EndsWithUs returns attributes with which the kernel sends SIGTERM to a child when the thread that started it ends, for example
// because this process was killed.
func EndsWithUs() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }

// orphanAge is the time after which ReapOrphans removes a child that has ended. The sidecar itself waits for the processes that it
// has started, which takes less time.
const orphanAge = time.Second

// ReapOrphans removes ended processes whose parents ended before them. The kernel assigns such processes to the first process of a
// container, which must wait for them. In other processes, ReapOrphans does nothing.
func ReapOrphans(ctx context.Context) {
	if os.Getpid() == 1 {
		reap(ctx)
	}
}

// AdoptOrphans makes this process the parent of its descendants whose parents have ended, and removes them when they end. The first process of
// some containers never does this.
func AdoptOrphans(ctx context.Context) {
	const setChildSubreaper = 36                                             // see prctl(2)
	_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, setChildSubreaper, 1, 0) // after an error, the first process gets the orphans
	reap(ctx)
}

func reap(ctx context.Context) {
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGCHLD)
	go func() {
		defer signal.Stop(ended)
		var before map[int]bool
		var next <-chan time.Time
		for {
			select {
			case <-ctx.Done():
				return
			case <-ended:
				if next != nil {
					continue
				}
			case <-next:
			}
			now := zombies()
			for pid := range now {
				if before[pid] {
					_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil) // an error means that it is gone
					delete(now, pid)
				}
			}
			before, next = now, nil
			if len(now) > 0 {
				next = time.After(orphanAge)
			}
		}
	}()
}

// zombies returns the children of this process that have ended and have not been waited for.
func zombies() map[int]bool {
	found := map[int]bool{}
	lists, _ := filepath.Glob("/proc/self/task/*/children") // the pattern is valid
	for _, list := range lists {
		text, _ := os.ReadFile(list) // the thread may have ended
		for field := range bytes.FieldsSeq(text) {
			stat, _ := os.ReadFile("/proc/" + string(field) + "/stat") // the child may be gone
			_, state, _ := bytes.Cut(stat, []byte(") "))               // "PID (name) Z ..."
			if pid, err := strconv.Atoi(string(field)); err == nil && bytes.HasPrefix(state, []byte("Z")) {
				found[pid] = true
			}
		}
	}
	return found
}
