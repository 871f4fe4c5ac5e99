package cli

import (
	"context"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Lead is `starling lead`.
func Lead() *cobra.Command {
	c := &cobra.Command{
		Use:   "lead [flags] NAME -- COMMAND [ARG...]",
		Short: "Keep a command running on one node of the cluster",
		Long: `Waits until this node is elected leader for the role NAME, and then runs
COMMAND. Run the same command on several nodes: if the leader goes down, another node takes over about
a second later.

COMMAND should run all the time. When it ends, "starling lead" gives the role back and returns its exit
code, and the next node runs COMMAND. For a nightly job, give it a loop that waits for the hour.

Each side of a partition has a leader. With --majority, the leader on the smaller side stops when it notices the
partition. The larger side can have a new leader some seconds before that. Another node also takes over
if COMMAND needs more than a second to exit. So two copies of COMMAND can run at once. If that is unsafe, use
an etcd lock or a Kubernetes Lease. --majority prints a warning if the configuration of the sidecar lets both sides
of a partition keep a leader.

If this node loses the role, or if its sidecar stops or does not respond for three seconds, COMMAND and its
process group get SIGTERM, and SIGKILL 10 seconds later. Then "starling lead" waits behind the other nodes. Daemons
leave the process group, and so does "timeout" without --foreground. A script that starts them must end them.

"starling lead" prints on standard error why it waits, and why it stops COMMAND.
COMMAND cannot read from a terminal. "starling state leaders" shows which node leads.`,
		Example: "  starling lead exporter -- ./export-metrics\n  starling lead --majority cleanup -- sh -c 'while sleep 60; do ./clean; done'",
		Args:    cobra.MinimumNArgs(2),
	}
	r := &starlingv1.LeadRequest{}
	socket := SocketFlag(c)
	c.Flags().BoolVar(&r.Majority, "majority", false, "do not lead on the smaller side of a partition")
	c.RunE = func(c *cobra.Command, args []string) error {
		r.Name, r.Resigns = args[0], true
		ctx, cancel := context.WithCancel(context.WithoutCancel(c.Context())) // the role must outlast the command
		defer cancel()
		if r.GetMajority() {
			var warning sync.WaitGroup
			defer warning.Wait()
			defer cancel()
			warning.Go(func() { warnOfRisk(ctx, *socket, c.ErrOrStderr()) })
		}
		news, failed := make(chan roleStatus), make(chan error, 1)
		go func() {
			defer close(news)
			failed <- followRole(ctx, *socket, r, c.ErrOrStderr(), news)
		}()
		runtime.LockOSThread() // the kernel signals the command when the thread that started it ends
		defer runtime.UnlockOSThread()
		AdoptOrphans(ctx)
		signal.Notify(make(chan os.Signal, 1), syscall.SIGTSTP) // Ctrl-Z would suspend only this process, and nothing would stop the command
		command := func() *exec.Cmd { return process(c, args[1:]) }
		if ended, err := lead(c.Context(), news, c.ErrOrStderr(), command); ended {
			return err
		}
		return <-failed
	}
	return c
}

// followRole applies for a role, and passes on what the sidecar reports about it.
func followRole(
	ctx context.Context, socket string, r *starlingv1.LeadRequest, w io.Writer, news chan<- roleStatus,
) error {
	report := func(s roleStatus) {
		select {
		case news <- s:
		case <-ctx.Done():
		}
	}
	giveBack, socketFlag := func() {}, ""
	if socket != "" {
		socketFlag = " --socket " + socket
	}
	return Follow(ctx, socket, w,
		func(sidecar API) (Stream[starlingv1.LeadResponse], error) {
			giveBack()
			var applying context.Context
			applying, giveBack = context.WithCancel(ctx)
			return sidecar.Lead(applying, r)
		},
		func(m *starlingv1.LeadResponse) (bool, error) {
			status := statusOf(m, socketFlag)
			report(status)
			if m.GetResign() {
				report(status) // returns when the command has stopped
				giveBack()
			}
			return true, nil
		},
		func() { report(roleStatus{why: "the sidecar has stopped"}) })
}

// warnOfRisk prints a warning as soon as the sidecar reports that the majority is not safe. That can begin later, when
// the cluster grows.
func warnOfRisk(ctx context.Context, socket string, w io.Writer) {
	sidecar, err := dial(ctx, client.Options{
		Socket: socket, Application: "starling", Wait: true, Log: notices(io.Discard), // followRole reports a wait
	})
	if err != nil {
		return // the request for the role reports it
	}
	socket = sidecar.Socket()
	_ = sidecar.Close() // it has only found the socket
	service := Connect(socket)
	for pause := time.Second; ; pause = min(2*pause, time.Minute) {
		status, err := service.GetStatus(ctx, &starlingv1.GetStatusRequest{})
		if risk := status.GetMajorityRisk(); err == nil && risk != "" {
			term.Fprintf(w, "warning: both sides of a partition can have a leader in spite of --majority: %s\n", risk)
			return
		}
		if idle.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// process returns the command with the input and output of c.
func process(c *cobra.Command, args []string) *exec.Cmd {
	p := exec.Command(args[0], args[1:]...) //nolint:noctx // it is ended by signals
	p.Stdin, p.Stdout, p.Stderr = c.InOrStdin(), term.Unchecked(c.OutOrStdout()), c.ErrOrStderr()
	if f, ok := p.Stdin.(*os.File); ok && term.IsTerminal(f) {
		p.Stdin = nil // the kernel suspends a process group in the background that reads from a terminal
	}
	return p
}

// lead starts and stops a command until it ends by itself, ctx ends, or the channel is closed.
func lead(ctx context.Context, news <-chan roleStatus, w io.Writer, command func() *exec.Cmd) (ended bool, err error) {
	var running *job // nil: none
	var exited <-chan struct{}
	var expired <-chan time.Time
	stop := func(why string) {
		if running != nil && why != "" {
			term.Fprintf(w, "starling: stopping the command: %s\n", why)
		}
		if running != nil {
			running.stop()
		}
		running, exited = nil, nil
	}
	defer stop("")
	wait := roleWait{w: w}
	defer wait.stop()
	for {
		select {
		case s, open := <-news:
			if !open {
				return false, nil
			}
			expired = time.After(s.valid)
			if s.valid == 0 {
				stop(s.why)
			}
			wait.update(s)
			if s.valid > 0 && running == nil {
				running, err = startJob(command())
				if err != nil {
					return true, err
				}
				exited = running.ended
			}
		case <-expired:
			stop("the sidecar does not respond, and another node may lead soon")
		case <-ctx.Done():
			return true, nil
		case <-exited:
			return true, ExitOf(running.err)
		}
	}
}
