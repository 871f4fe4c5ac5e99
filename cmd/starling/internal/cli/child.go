package cli

import (
	"errors"
	"fmt"
	"os/exec"
	"syscall"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
)

// ExitOf returns the exit code of a command as the exit code of this process. failed is the error of its Wait. If a signal has terminated
// the command, the code is 128 plus the number of the signal, as in a shell.
func ExitOf(failed error) error {
	exited, ok := errors.AsType[*exec.ExitError](failed)
	if !ok {
		return failed
	}
	if by, ok := exited.Sys().(syscall.WaitStatus); ok && by.Signaled() {
		return term.Exit{Code: 128 + int(by.Signal()), Err: fmt.Errorf("the command was terminated by a signal: %v", by.Signal())}
	}
	return term.Exit{Code: exited.ExitCode()}
}
