package announce

import (
	"errors"
	"fmt"
	"net"
	"slices"
)

// groupSocket is a socket of either IP version.
type groupSocket interface {
	JoinGroup(*net.Interface, net.Addr) error
	LeaveGroup(*net.Interface, net.Addr) error
}

// group keeps a socket in a multicast group while interfaces come and go.
type group struct {
	socket groupSocket
	addr   net.Addr
	joined []net.Interface
}

// follow joins the group on the wanted interfaces, and first leaves it on all others. Linux keeps the membership of an
// interface that is down or gone. It would refuse to join there again, and allows a socket only 20 memberships.
func (g *group) follow(wanted []net.Interface) error {
	var joined []net.Interface
	for _, i := range g.joined {
		if hasInterface(wanted, i) {
			joined = append(joined, i)
		} else {
			_ = g.socket.LeaveGroup(&i, g.addr) // other systems have dropped the membership by themselves
		}
	}
	var failed []error
	for _, i := range wanted {
		if hasInterface(joined, i) {
			continue
		}
		if err := g.socket.JoinGroup(&i, g.addr); err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", i.Name, err))
		} else {
			joined = append(joined, i)
		}
	}
	g.joined = joined
	return errors.Join(failed...)
}

func hasInterface(list []net.Interface, i net.Interface) bool {
	return slices.ContainsFunc(list, func(o net.Interface) bool { return o.Index == i.Index && o.Name == i.Name })
}
