package sock

import (
	"net"
	"slices"
	"sync"
)

// Limit returns a listener that accepts any number of connections, but at most limit are open at the same time. For a further one, it
// closes the oldest connection of the remote host that has the most. So a client that opens too many connections loses its own ones, and
// others, for example the probes of the kubelet, still get a response.
func Limit(l net.Listener, limit int) net.Listener { return &limitedListener{Listener: l, max: limit} }

type limitedListener struct {
	net.Listener
	max int

	mu   sync.Mutex // guards open
	open []*limitedConn
}

type limitedConn struct {
	net.Conn
	from *limitedListener
	host string
}

// Accept waits for the next connection.
func (l *limitedListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	host, _, err := net.SplitHostPort(raw.RemoteAddr().String())
	if err != nil {
		host = raw.RemoteAddr().String()
	}
	c := &limitedConn{Conn: raw, from: l, host: host}
	l.mu.Lock()
	l.open = append(l.open, c)
	victim := l.victim()
	l.mu.Unlock()
	if victim != nil {
		_ = victim.Close()
	}
	return c, nil
}

// victim returns the connection to close, or nil if there are not too many. The caller holds mu.
func (l *limitedListener) victim() *limitedConn {
	if len(l.open) <= l.max {
		return nil
	}
	count := map[string]int{}
	for _, c := range l.open {
		count[c.host]++
	}
	oldest := l.open[0]
	for _, c := range l.open {
		if count[c.host] > count[oldest.host] {
			oldest = c
		}
	}
	return oldest
}

// Close closes the connection and removes it from the list.
func (c *limitedConn) Close() error {
	l := c.from
	l.mu.Lock()
	l.open = slices.DeleteFunc(l.open, func(o *limitedConn) bool { return o == c })
	l.mu.Unlock()
	return c.Conn.Close()
}
