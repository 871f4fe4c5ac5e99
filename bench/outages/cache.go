package outages

import (
	"net"
	"net/http"
	"sync"
	"time"
)

// A cache is a machine with an imitation of Varnish. The judge has its content.
type cache struct {
	*machine
	server *http.Server
	// stall is locked while the cache hangs. Afterwards, the cache runs the requests that have arrived, even if their
	// senders have given up.
	stall sync.RWMutex
}

// open starts the cache, which is empty.
func (c *cache) open() {
	server := &http.Server{Handler: c}
	c.server = server
	c.shop.judge.setRunning(time.Now(), c.name, true)
	c.shop.must(c.OnThread(func() error {
		listener, err := net.Listen("tcp4", cachePort)
		if err == nil {
			go func() { _ = server.Serve(listener) }() // runs until close
		}
		return err
	}))
}

func (c *cache) close() {
	c.shop.judge.setRunning(time.Now(), c.name, false)
	_ = c.server.Close()
}

func (c *cache) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	c.stall.RLock()
	defer c.stall.RUnlock()
	switch r.Method {
	case "PURGE":
		c.shop.judge.purged(time.Now(), c.name, r.URL.Path)
	case "BAN":
		c.shop.judge.flushed(time.Now(), c.name)
	}
}

// hang lets all requests wait while a function runs.
func (c *cache) hang(meanwhile func()) {
	c.shop.note("%s hangs", c.name)
	c.stall.Lock()
	defer c.stall.Unlock()
	c.unreachable(meanwhile)
}

// unreachable records that users cannot get pages from the cache while a function runs.
func (c *cache) unreachable(meanwhile func()) {
	c.shop.judge.setReachable(time.Now(), c.name, false)
	meanwhile()
	c.shop.judge.setReachable(time.Now(), c.name, true)
}
