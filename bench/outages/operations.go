package outages

import (
	"encoding/json"
	"net/http"
	"os"
	"slices"
	"syscall"
	"time"
)

// An Operation is a deployment or an outage.
type Operation struct {
	Name  string
	About string
	run   func(v victims)
}

// victims are the cache and the entry point that the seed has chosen, equally for all systems.
type victims struct {
	*shop
	cache *cache
	entry *machine
	row   *Row // for what the operation measures itself
}

// Operations lists the operations with the usual traffic. An agent is the process of the system next to a cache.
var Operations = []Operation{
	{"nothing", "nothing fails", func(v victims) { v.sleep(5 * time.Second) }},
	{"roll-agents", "the agents restart one after another", rollAgents},
	{"restart-all", "all processes of the system restart at once", restartAll},
	{"roll-entries", "the entry points restart one after another", rollEntries},
	{"kill-agent", "an agent is killed, and starts 10 s later", killAgent},
	{"partition-5", "a cache is cut off for 5 s", partition(5 * time.Second)},
	{"partition-30", "a cache is cut off for 30 s", partition(30 * time.Second)},
	{"stall-cache", "a cache hangs for 12 s", stallCache},
	{"replace-cache", "a cache and its agent are replaced after 5 s, with an empty disk", replaceCache},
	{"cut-entry", "an entry point reaches only the load balancer for 20 s", cutEntry},
	{"lose-server", "the server, the stream's leader or else an entry point has no power for 30 s", loseServer},
}

func rollAgents(v victims) {
	for _, c := range v.caches {
		c.restart()
		v.sleep(time.Second)
	}
}

func restartAll(v victims) { together(v.machines, (*machine).restart) }

func rollEntries(v victims) {
	for _, m := range v.entries {
		m.restart()
		v.sleep(2 * time.Second)
	}
}

func killAgent(v victims) {
	v.cache.stop(syscall.SIGKILL)
	v.sleep(10 * time.Second)
	v.cache.start()
}

func partition(d time.Duration) func(victims) {
	return func(v victims) { v.cache.cutOff(func() { v.cache.unreachable(func() { v.sleep(d) }) }) }
}

func stallCache(v victims) { v.cache.hang(func() { v.sleep(hangMin) }) }

// replaceCache gives the successor the same name and address.
func replaceCache(v victims) {
	v.cache.close()
	v.cache.stop(syscall.SIGTERM)
	v.must(os.RemoveAll(v.cache.disk()))
	v.sleep(5 * time.Second)
	v.cache.open()
	v.cache.start()
}

func cutEntry(v victims) {
	v.must(v.router.exempt("add", v.balancer))
	v.entry.cutOff(func() { v.sleep(20 * time.Second) })
	v.must(v.router.exempt("delete", v.balancer))
}

// loseServer cuts the machine off first, so that no peer sees its connections close. It returns with its disk.
func loseServer(v victims) {
	lost := v.entry
	if len(v.servers) > 0 {
		v.await("the stream has a leader", func() bool {
			lost = v.leader()
			return lost != nil
		})
	}
	if lost == nil {
		return // the run has failed
	}
	lost.cutOff(func() {
		lost.stop(syscall.SIGKILL)
		v.sleep(30 * time.Second)
	})
	lost.start()
}

// leader returns the only server, or the leader of the stream, or nil.
func (s *shop) leader() *machine {
	if len(s.servers) == 1 {
		return s.servers[0]
	}
	var report struct {
		Accounts []struct {
			Streams []struct{ Cluster struct{ Leader string } } `json:"stream_detail"`
		} `json:"account_details"`
	}
	_, body, _ := s.request(http.MethodGet, s.servers[0].ip+statusPort+"/jsz?streams=true", time.Second)
	if json.Unmarshal(body, &report) != nil || len(report.Accounts) == 0 || len(report.Accounts[0].Streams) == 0 {
		return nil
	}
	name := report.Accounts[0].Streams[0].Cluster.Leader
	if i := slices.IndexFunc(s.servers, func(m *machine) bool { return m.name == name }); i >= 0 {
		return s.servers[i]
	}
	return nil
}
