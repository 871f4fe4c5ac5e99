package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/starlingmesh/starling/bench/process"
)

// A network is what lies between the nodes. The zero value is the loopback interface of the machine.
type network struct {
	counted    bool          // a plain loopback interface, whose counters have only the packets of these nodes
	shaped     bool          // the connections between the nodes share 100 Mbit/s
	roundTrip  time.Duration // of each TCP connection
	hasRegions bool          // the round trip depends on the nodes, see regions.go
	mbits      int           // per second, which all connections with a round trip share; 0: no limit
}

// isolated reports whether the processes have their own network namespace.
func (n network) isolated() bool { return n != network{} }

// isolate moves the thread, and the processes that it starts, into a new network namespace, and sets it up.
func (l *lab) isolate() error {
	if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
		return fmt.Errorf("create a network namespace, which needs root: %w", err)
	}
	if l.counted {
		return process.Run("ip link set lo up")
	}
	if l.shaped {
		return shape()
	}
	return l.delay()
}

// shape lets the connections between nodes share a link of 100 Mbit/s with a queue of 20 ms. The connections of
// applications to their own NATS server are not limited.
func shape() error {
	commands := []string{
		"ip link set lo up mtu 1500",
		"tc qdisc add dev lo root handle 1: htb",
		"tc class add dev lo parent 1: classid 1:1 htb rate 100mbit quantum 1500",
		"tc qdisc add dev lo parent 1:1 bfifo limit 250000",
	}
	const filter = "tc filter add dev lo parent 1: protocol ip u32 match ip %s %d 0xffff flowid 1:1"
	for _, port := range []int{starlingPort, natsRoutePort} {
		for _, end := range []string{"sport", "dport"} {
			commands = append(commands, fmt.Sprintf(filter, end, port))
		}
	}
	return process.Run(commands...)
}

const (
	// packetMax is the MTU of the network with delay, in bytes. With 1,500, passing the packets on would take much of
	// the CPU time that the systems need.
	packetMax = 9000
	// inFlightMax is the number of packets on their way. Beyond it, the queue of the device fills, and then drops them.
	inFlightMax = 10_000
)

// delay routes each packet that a process sends into a TUN device, and hands it back after half a round trip. Many
// kernels of virtual machines lack netem, which could do the same.
func (l *lab) delay() error {
	device, err := openTUN("delay")
	if err != nil {
		return fmt.Errorf("create a TUN device: %w", err)
	}
	l.device = device
	if l.hasRegions {
		// A queue that sleeps in the kernel can keep its processor for milliseconds, and would delay the others.
		runtime.GOMAXPROCS(runtime.NumCPU() + regionCount)
	}
	go holdBack(device, l.oneWay)
	// Without these settings, the kernel drops packets that arrive on a device with the addresses of loopback.
	for _, setting := range []string{"route_localnet", "accept_local"} {
		if err := os.WriteFile("/proc/sys/net/ipv4/conf/delay/"+setting, []byte("1"), 0o600); err != nil {
			return err
		}
	}
	mtu := packetMax
	if l.mbits > 0 {
		const limit = "tc qdisc add dev delay root tbf rate %dmbit burst 10k latency %dms"
		if err := process.Run(fmt.Sprintf(limit, l.mbits, l.roundTrip.Milliseconds())); err != nil {
			return err
		}
		mtu = 1500
	}
	err = process.Run(
		"ip link set lo up",
		fmt.Sprintf("ip link set delay up mtu %d txqueuelen %d", mtu, inFlightMax),
		"ip route add 127.0.0.0/8 dev delay src 127.0.0.1 table 1",
		"ip rule add pref 1 iif lo lookup 1", // "iif lo" selects the packets of processes
		"ip rule add pref 2 lookup local",
		"ip rule del pref 0")
	if err != nil || !l.hasRegions {
		return err
	}
	return process.Run(regionRoutes()...)
}

func openTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// A packet is on its way until it is due.
type packet struct {
	data []byte
	due  time.Time
}

// holdBack writes each packet back to the device after its delay. It runs until the device is closed.
func holdBack(device *os.File, delayOf func(packet []byte) time.Duration) {
	queues := map[time.Duration]chan packet{} // one for each delay, so that a near packet does not wait behind a far one
	buffer := make([]byte, packetMax)
	for {
		n, err := device.Read(buffer)
		if err != nil {
			break
		}
		delay := delayOf(buffer[:n])
		if queues[delay] == nil {
			queues[delay] = make(chan packet, inFlightMax)
			go writeWhenDue(device, queues[delay])
		}
		queues[delay] <- packet{slices.Clone(buffer[:n]), time.Now().Add(delay)}
	}
	for _, queue := range queues {
		close(queue)
	}
}

func writeWhenDue(device *os.File, queue <-chan packet) {
	for p := range queue {
		for time.Now().Before(p.due) {
			rest := unix.NsecToTimespec(time.Until(p.due).Nanoseconds())
			_ = unix.Nanosleep(&rest, nil) // time.Sleep can be a millisecond late
		}
		_, _ = device.Write(p.data) // TCP repeats a lost packet
	}
}
