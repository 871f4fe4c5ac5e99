package overlay

import (
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// A violation is what no correct member of the cluster does: it sends an invalid message, or its connection is rejected.

// peersMax limits the peers whose messages are counted.
const peersMax = 64

// A PeerViolations is a node with violations.
type PeerViolations struct {
	Name, Host string // the host is that of its address
	Count      uint64
	Why        string // the reason of the last one
	Last       time.Time
}

// violationTable counts by name and host, because a hostile node can have a new ID for each connection. The zero value is ready to use, by any
// goroutine.
type violationTable struct {
	mu    sync.Mutex       // guards peers
	peers []PeerViolations // the latest last
}

// Add counts a message of the peer with this name and address (host:port).
func (t *violationTable) Add(name, addr, why string) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = addr
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p := PeerViolations{Name: name, Host: host}
	i := slices.IndexFunc(t.peers, func(known PeerViolations) bool { return known.Name == name && known.Host == host })
	if i >= 0 {
		p = t.peers[i]
		t.peers = slices.Delete(t.peers, i, i+1)
	} else if len(t.peers) == peersMax {
		t.peers = slices.Delete(t.peers, 0, 1)
	}
	p.Count, p.Why, p.Last = p.Count+1, why, time.Now()
	t.peers = append(t.peers, p)
}

// List returns the latest 64 peers, sorted by name.
func (t *violationTable) List() []PeerViolations {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := slices.Clone(t.peers)
	slices.SortFunc(list, func(a, b PeerViolations) int { return strings.Compare(a.Name+" "+a.Host, b.Name+" "+b.Host) })
	return list
}
