package cli

import (
	"fmt"
	"os/exec"
	"syscall"
	"time"
)

// stopTime is how long a command may take to end after this node has lost the role.
const stopTime = 10 * time.Second

const guardShell = "/bin/sh"

// guardScript ends the process group $1 within $2 seconds when its standard input is closed. The kernel closes it if this process is killed.
const guardScript = `read -r line; kill -TERM -$1; i=0; while [ $i -lt $2 ]; do sleep 1; kill -0 -$1 || exit; i=$((i+1)); done; kill -KILL -$1`

// job is a command and all processes that it starts. They are a process group, because a shell script does not pass signals on to its
// children, and these would continue while another node leads.
type job struct {
	group int           // the ID of the process group
	guard *exec.Cmd     // runs guardScript; nil: this machine has no shell
	ended chan struct{} // closed when the command itself has ended
	err   error         // why it has ended
}

func startJob(p *exec.Cmd) (*job, error) {
	p.SysProcAttr = &syscall.SysProcAttr{}
	if _, err := exec.LookPath(guardShell); err != nil {
		// The kernel is only the second choice. It repeats the signal for each thread of this process, and many programs
		// take a second SIGTERM as the order to exit at once.
		p.SysProcAttr = EndsWithUs()
	}
	p.SysProcAttr.Setpgid = true
	if err := p.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", p.Path, err)
	}
	j := &job{group: p.Process.Pid, ended: make(chan struct{})}
	// Its name does not contain "starling", so that it survives `pkill -9 -f starling`.
	arguments := []string{"-c", guardScript, "lead-guard", fmt.Sprint(j.group), fmt.Sprint(stopTime.Seconds())}
	guard := exec.Command(guardShell, arguments...) //nolint:noctx // stop ends it
	// The guard must survive a signal to the process group of this process.
	guard.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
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
		defer func() {
			_ = j.guard.Process.Kill() // an error means that it has ended
			_ = j.guard.Wait()
		}()
	}
	poll := time.Tick(10 * time.Millisecond) // the kernel reports only the end of children
	late := time.After(stopTime)
	for exists := j.signal(syscall.SIGTERM); exists; exists = j.signal(0) {
		select {
		case <-poll:
			j.reap()
		case <-late:
			j.signal(syscall.SIGKILL)
			<-j.ended
			return
		}
	}
	<-j.ended
}

// reap removes the orphans of the job that have ended. Until then, they count as members of its process group.
func (j *job) reap() {
	select {
	case <-j.ended:
		for pid := 1; pid > 0; {
			pid, _ = syscall.Wait4(-j.group, nil, syscall.WNOHANG, nil) // an error means that there is none
		}
	default: // Wait4 could take the result of the command itself
	}
}

// signal sends a signal to the processes of the job, and reports whether there was any.
func (j *job) signal(s syscall.Signal) bool { return syscall.Kill(-j.group, s) == nil }
