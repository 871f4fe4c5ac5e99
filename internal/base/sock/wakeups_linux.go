//go:build linux && !race

package sock

import (
	"encoding/binary"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// The Go runtime waits for two events of each socket: there is something to read, and there is room to write. A TCP socket reports room
// only after a write has found none. A unix socket reports it whenever the other side has read something, so that each message wakes its
// sender for nothing. Therefore the runtime does not wait for room on a busy unix socket, except while a write is blocked.
//
// The runtime has no function for this. It has registered the socket in its epoll instance, and the kernel shows how (proc(5),
// /proc/[pid]/fdinfo). If this is not possible, nothing changes.

// busyFrom is the number of writes that make a unix socket busy. Reading fdinfo costs as much CPU time as a few wake-ups.
const busyFrom = 16

const (
	eventRead  = syscall.EPOLLIN | syscall.EPOLLRDHUP | 1<<31 // 1<<31 is EPOLLET
	eventWrite = syscall.EPOLLOUT
)

// registration is how the runtime has registered a socket.
type registration struct {
	epoll int
	event syscall.EpollEvent
}

// expect sets whether the runtime waits for room to write.
func (r *registration) expect(fd uintptr, room bool) {
	r.event.Events = eventRead
	if room {
		r.event.Events |= eventWrite
	}
	_ = syscall.EpollCtl(r.epoll, syscall.EPOLL_CTL_MOD, int(fd), &r.event) // fails only if the socket is closed
}

// registered returns the registration of a socket, or nil.
func registered(fd uintptr) *registration {
	for _, epoll := range epolls() {
		info, _ := os.ReadFile("/proc/self/fdinfo/" + strconv.Itoa(epoll)) // without it there is no registration
		for line := range strings.Lines(string(info)) {
			f := strings.Fields(line) // tfd: 7 events: 8000201d data: 7f5c… pos:0 …
			if len(f) < 6 || f[0] != "tfd:" || f[1] != strconv.Itoa(int(fd)) || f[4] != "data:" {
				continue
			}
			events, _ := strconv.ParseUint(f[3], 16, 32)
			data, err := strconv.ParseUint(f[5], 16, 64)
			if err == nil && events&(eventRead|eventWrite) == eventRead|eventWrite {
				return &registration{epoll, eventWith(data, binary.NativeEndian)}
			}
		}
	}
	return nil
}

// eventWith returns an event with 64 bits of data. Package syscall divides them into two fields, in the order of memory.
func eventWith(data uint64, order binary.ByteOrder) syscall.EpollEvent {
	var b [8]byte
	order.PutUint64(b[:], data)
	return syscall.EpollEvent{Fd: int32(order.Uint32(b[:4])), Pad: int32(order.Uint32(b[4:]))}
}

// epolls returns the epoll instances of this process. The runtime has created its own before the first socket.
var epolls = sync.OnceValue(func() (list []int) {
	open, _ := os.ReadDir("/proc/self/fd") // nil without /proc
	for _, f := range open {
		fd, _ := strconv.Atoi(f.Name())
		if to, _ := os.Readlink("/proc/self/fd/" + f.Name()); to == "anon_inode:[eventpoll]" {
			list = append(list, fd)
		}
	}
	return list
})
