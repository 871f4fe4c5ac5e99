package lead

import (
	"fmt"
	"os/exec"
	"syscall"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/child"
)

// stopTime is how long a command may take to end after this node has lost the role.
const stopTime = 10 * time.Second

// guardScript ends its process group when its standard input is closed, which the kernel does if this process is killed.
var guardScript = fmt.Sprintf(`trap '' TERM; read -r line; kill -s TERM 0; sleep %d; kill -s KILL 0`, int(stopTime.Seconds()))

// job is a command and all processes that it starts. They are a process group, because a shell script does not pass signals on to its
// children, and these would continue while another node leads.
type job struct {
	group int           // the ID of the process group
	guard *exec.Cmd     // runs guardScript in the group; nil: this machine has no shell
	ended chan struct{} // closed when the command itself has ended
	err   error         // why it has ended
}

func startJob(p *exec.Cmd) (*job, error) {
	p.SysProcAttr = child.EndsWithUs()
	p.SysProcAttr.Setpgid = true
	if err := p.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", p.Path, err)
	}
	j := &job{group: p.Process.Pid, ended: make(chan struct{})}
	guard := exec.Command("/bin/sh", "-c", guardScript) //nolint:noctx // stop ends it
	guard.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: j.group}
	if _, err := guard.StdinPipe(); err == nil && guard.Start() == nil {
		j.guard = guard
	}
	go func() {
		j.err = p.Wait()
		close(j.ended)
	}()
	return j, nil
}

// stop sends SIGTERM to all processes of the job, and waits for their end. After stopTime it kills them.
func (j *job) stop() {
	if j.guard != nil {
		_ = j.guard.Process.Kill() // an error means that it has ended
		_ = j.guard.Wait()
	}
	poll := time.NewTicker(10 * time.Millisecond) // the kernel reports only the end of children
	defer poll.Stop()
	late := time.After(stopTime)
	for exists := j.signal(syscall.SIGTERM); exists; exists = j.signal(0) {
		select {
		case <-poll.C:
		case <-late:
			j.signal(syscall.SIGKILL)
			<-j.ended
			return
		}
	}
	<-j.ended
}

// signal sends a signal to the processes of the job, and reports whether there was any.
func (j *job) signal(s syscall.Signal) bool { return syscall.Kill(-j.group, s) == nil }
