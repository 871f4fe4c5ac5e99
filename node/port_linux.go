package node

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// diagRequest is struct inet_diag_req_v2 of sock_diag(7).
type diagRequest struct {
	Family   uint8
	Protocol uint8
	_        [2]byte
	States   uint32  // a bit for each state
	Port     [2]byte // the local port, in network byte order
	_        [46]byte
}

// hasListener asks the kernel whether a socket of this network namespace listens on a TCP port. That needs no
// privileges. A connection could start a stopped service, block the port, or end at a proxy or a firewall.
func hasListener(_ context.Context, port int) (bool, error) {
	kernel, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, nil)
	if err != nil {
		return false, fmt.Errorf("open a sock_diag netlink socket: %w", err)
	}
	defer func() { _ = kernel.Close() }() // the result is complete
	// The kernel filters by state and port, so connections cost nothing. Without IPv6, it lists no such sockets.
	request := diagRequest{Protocol: unix.IPPROTO_TCP, States: 1 << unix.BPF_TCP_LISTEN}
	binary.BigEndian.PutUint16(request.Port[:], uint16(port))
	for _, request.Family = range []uint8{unix.AF_INET, unix.AF_INET6} {
		data, _ := binary.Append(nil, binary.NativeEndian, request) // it accepts each type of a fixed size
		header := netlink.Header{Type: unix.SOCK_DIAG_BY_FAMILY, Flags: netlink.Request | netlink.Dump}
		listeners, err := kernel.Execute(netlink.Message{Header: header, Data: data})
		if err != nil {
			return false, fmt.Errorf("list the listening sockets with sock_diag: %w", err)
		}
		if len(listeners) > 0 {
			return true, nil
		}
	}
	return false, nil
}
