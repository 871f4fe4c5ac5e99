package announce

import (
	"net"
	"syscall"
	"testing"
)

// linuxSocket keeps memberships by interface index until they are left, as Linux does.
type linuxSocket map[int]bool

func (s linuxSocket) JoinGroup(i *net.Interface, _ net.Addr) error {
	switch {
	case s[i.Index]:
		return syscall.EADDRINUSE
	case len(s) == 20:
		return syscall.ENOBUFS
	}
	s[i.Index] = true
	return nil
}

func (s linuxSocket) LeaveGroup(i *net.Interface, _ net.Addr) error {
	delete(s, i.Index)
	return nil
}

func TestTheGroupFollowsInterfacesThatComeAndGo(t *testing.T) {
	socket := linuxSocket{}
	g := group{socket: socket}
	for index := range 30 {
		up := []net.Interface{{Index: index, Name: "veth"}}
		renamed := []net.Interface{{Index: index, Name: "lan"}}
		for step, wanted := range [][]net.Interface{up, up, nil, up, renamed} {
			if err := g.follow(wanted); err != nil || len(socket) != len(wanted) {
				t.Fatalf("interface %d, step %d: memberships %v, error %v; want %v", index, step, socket, err, wanted)
			}
		}
	}
}
