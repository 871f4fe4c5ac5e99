package nodes

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// A Cable connects a node to the other nodes, or a pod to its node. Its methods return at once.
type Cable struct {
	end string   // the interface at the other end
	at  []string // words to put before a command that is to run at the other end
}

// Cut disconnects the cable. Packets in both directions are lost.
func (c Cable) Cut(ctx context.Context) error { return c.set(ctx, "down") }

// Mend connects the cable again.
func (c Cable) Mend(ctx context.Context) error { return c.set(ctx, "up") }

func (c Cable) set(ctx context.Context, state string) error {
	words := slices.Concat(c.at, []string{"ip", "link", "set", c.end, state})
	return run(ctx, words[0], words[1:]...)
}

// Cable returns the cable between the node and all other nodes.
func (n *Node) Cable() Cable { return Cable{end: n.Name} }

// PodCable returns the cable of the pod that contains the process with this ID.
func (n *Node) PodCable(ctx context.Context, pid string) (Cable, error) {
	eth0, err := devices(ctx, "nsenter", "-t", pid, "-n", "--")
	if err != nil {
		return Cable{}, err
	}
	here, err := devices(ctx, n.at()...)
	if err != nil {
		return Cable{}, err
	}
	for _, mine := range eth0 {
		if mine.name != "eth0" {
			continue
		}
		for _, d := range here {
			if d.number == mine.peer {
				return Cable{end: d.name, at: n.at()}, nil
			}
		}
	}
	return Cable{}, errors.New("the process has no eth0 whose other end is at node " + n.Name)
}

// A device is a network interface. Its number is unique in its namespace. Both interfaces of a pair contain the number of the
// other one.
type device struct{ number, name, peer string }

// devices returns the interfaces in the namespace in which the given words run a command.
func devices(ctx context.Context, words ...string) (all []device, err error) {
	words = append(words, "ip", "-o", "link")
	out, err := exec.CommandContext(ctx, words[0], words[1:]...).Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(words, " "), err)
	}
	for line := range strings.Lines(string(out)) { // 2: eth0@if7: <...
		number, rest, _ := strings.Cut(line, ": ")
		name, _, _ := strings.Cut(rest, ":")
		name, peer, _ := strings.Cut(name, "@if")
		all = append(all, device{number, name, peer})
	}
	return all, nil
}
