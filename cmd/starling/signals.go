package main

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// catch returns a channel that receives the given signals. Signals that were ignored when the process started, for example by
// nohup, stay ignored.
func catch(signals ...os.Signal) chan os.Signal {
	caught := make(chan os.Signal, 16)
	for _, s := range signals {
		if !signal.Ignored(s) {
			signal.Notify(caught, s)
		}
	}
	return caught
}

// outliveLogReader turns a write to a closed pipe into an error for the rest of the process. Otherwise a log shipper
// that restarts would end the sidecar. The signal is caught and not ignored, because children would inherit that.
func outliveLogReader() { catch(syscall.SIGPIPE) }

// stopSignals end the context of each command.
var stopSignals = []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT}

// forwarded are the signals that `starling run` passes on to the command.
var forwarded = []os.Signal{
	syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH,
}

// exitWatcher is the part of a node that learns whether the command was asked to stop.
type exitWatcher interface {
	ExpectExit()
	CancelExit(ctx context.Context) bool
}

// A stopNotice reports to the node that the command stops. A JVM only prints its threads after SIGQUIT, so the notice
// of that signal lapses if the application goes on. Otherwise it would excuse all later failures.
type stopNotice struct {
	node       exitWatcher
	lapseAfter time.Duration

	isFinal   bool             // SIGTERM or SIGINT has arrived
	hasLapsed bool             // and no stop signal has arrived since
	due       <-chan time.Time // nil: nothing can lapse
}

// give notes a signal. It ignores those that are not stop signals.
func (n *stopNotice) give(s os.Signal) {
	if !slices.Contains(stopSignals, s) {
		return
	}
	n.node.ExpectExit()
	n.isFinal = n.isFinal || s != syscall.SIGQUIT
	n.hasLapsed = false
	n.due = nil
	if !n.isFinal {
		n.due = time.After(n.lapseAfter)
	}
}

// lapse is called when due fires. An application that is not connected may still be starting, so it is asked again.
func (n *stopNotice) lapse(ctx context.Context) {
	n.hasLapsed = n.node.CancelExit(ctx)
	n.due = nil
	if !n.hasLapsed {
		n.due = time.After(n.lapseAfter)
	}
}

// forward passes signals on to the command until done is closed. If ctx ends without a signal, the command gets
// SIGTERM. It gives the notice before it asks the command to stop.
func forward(
	ctx context.Context, signals <-chan os.Signal, send func(os.Signal) error, notice *stopNotice, done <-chan struct{},
) {
	canceled, received := ctx.Done(), false
	for {
		select {
		case s := <-signals:
			received = true
			notice.give(s)
			if !fromTerminal(s) {
				_ = send(s) // an error means that it has ended
			}
		case <-canceled:
			canceled = nil
			// Package signal passes a signal to one channel after the other, and holds a lock meanwhile. Stop waits for this lock, so
			// afterwards a signal that has ended ctx is in the channel.
			signal.Stop(make(chan os.Signal))
			if !received && len(signals) == 0 {
				notice.give(syscall.SIGTERM)
				_ = send(syscall.SIGTERM)
			}
		case <-notice.due:
			notice.lapse(context.WithoutCancel(ctx))
		case <-done:
			for len(signals) > 0 { // the command can have got the same signal, and ended first
				notice.give(<-signals)
			}
			return
		}
	}
}

// fromTerminal reports whether the terminal has sent the signal to the command as well. It sends Ctrl-C to all
// processes in the foreground. The same holds for Ctrl-\, but SIGQUIT is also the stop signal of nginx and PHP-FPM, and
// its sender is unknown. So it is passed on, even if it then arrives twice.
func fromTerminal(s os.Signal) bool {
	if s != syscall.SIGINT {
		return false
	}
	foreground, err := unix.IoctlGetInt(int(os.Stdin.Fd()), unix.TIOCGPGRP)
	return err == nil && foreground == unix.Getpgrp()
}
