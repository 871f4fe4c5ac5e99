package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/bench/process"
	"github.com/starlingmesh/starling/rpc/client"
)

// A cluster has the processes of one system for one workload.
type cluster struct {
	*system
	label     string
	treeIndex int
	budget    int // MiB

	tree, sidecar, app, version string // set by the builder

	lab   *lab
	hosts []string
	nodes []node
	apps  []*application
	guest *application // a further application on the first node
	env   []string     // of the applications
	views *views

	secret string // the result of key, for nodes that start later
	source string // the discovery source of the sidecars that start next; empty: the seeds

	round      int
	runs       int // bursts and groups of entries so far
	sentBefore float64
	series     Series
	failed     error
}

// A node describes the sidecar or server of a host. It is empty if there is none.
type node struct {
	process        *process.Child
	address        string // for applications
	admin, metrics string // only for Starling
}

func nodeName(i int) string { return "node-" + strconv.Itoa(i) }

func (c *cluster) lastApp() []*application { return c.apps[len(c.apps)-1:] }

// file returns the path of a file that belongs to a node.
func (c *cluster) file(i int, suffix string) string {
	return filepath.Join(c.lab.dir, c.program+"-"+c.hosts[i]+suffix)
}

// startApp starts the application of the next node.
func (c *cluster) startApp(command ...string) error {
	command = c.lab.onNode(len(c.apps), command...)
	app, err := c.lab.startApplication(c.file(len(c.apps), ".app.log"), c.env, command)
	if err == nil {
		c.apps = append(c.apps, app)
	}
	return err
}

// begin starts the nodes, waits until they are connected, and prepares them for the workload.
func (c *cluster) begin(l *lab, w workload, size int) (err error) {
	c.lab, c.hosts, c.nodes = l, l.hosts(size), make([]node, size)
	if err := c.start(c); err != nil {
		return err
	}
	if err := c.ready(c); err != nil {
		return err
	}
	if w.language != nil {
		if err := c.replaceApps(w.language); err != nil {
			return err
		}
	}
	if w.guest {
		command := []string{c.app, "app", c.nodes[0].address, load.Guest}
		c.guest, err = l.startApplication(c.file(0, ".guest.log"), c.env, command)
		if err != nil {
			return err
		}
	}
	subscribers := c.apps
	if w.topics == topicOfOne {
		subscribers = c.lastApp()
	}
	if w.topics != "" {
		_, err = doAll(subscribers, "subscribe", w.topics)
	}
	return err
}

// replaceApps starts applications in another language, after those in Go have shown that the nodes are connected.
func (c *cluster) replaceApps(l *language) error {
	for _, a := range c.apps {
		a.Kill()
	}
	c.apps = nil
	return c.startApps(func(i int) []string { return l.command(c.tree, c.program, c.nodes[i].address) })
}

// processes returns the sidecars or servers, and the applications.
func (c *cluster) processes() (sidecars, apps []*process.Child) {
	for _, n := range c.nodes {
		if n.process != nil {
			sidecars = append(sidecars, n.process)
		}
	}
	for _, a := range c.apps {
		apps = append(apps, a.Child)
	}
	if c.guest != nil {
		apps = append(apps, c.guest.Child)
	}
	return sidecars, apps
}

func (c *cluster) stop() {
	for _, p := range slices.Concat(c.processes()) {
		p.Kill()
	}
}

// ended returns an error if a sidecar or server has exited. That explains more than the errors of the applications do.
func (c *cluster) ended() error {
	for _, n := range c.nodes {
		if n.process != nil && n.process.End.Err() != nil {
			return n.process.Died()
		}
	}
	return nil
}

// cpuUse is the CPU time of all sidecars or servers, of all applications, and of the busiest of these processes.
type cpuUse struct{ sidecars, apps, busiest time.Duration }

// cpuDuring returns the CPU time that the processes use while work runs, without those that it kills.
func (c *cluster) cpuDuring(work func() error) (use cpuUse, err error) {
	before, err := cpuTime(slices.Concat(c.processes()))
	err2 := work()
	sidecars, apps := c.processes()
	after, err3 := cpuTime(slices.Concat(sidecars, apps))
	if err := cmp.Or(err2, err, err3); err != nil {
		return use, err
	}
	for p, total := range after {
		used := total - before[p]
		use.busiest = max(use.busiest, used)
		if slices.Contains(sidecars, p) {
			use.sidecars += used
		} else {
			use.apps += used
		}
	}
	return use, nil
}

// memory returns the largest private memory of a sidecar or server in MiB, now and so far. Without those, it is that of the applications.
func (c *cluster) memory() (now, peak float64, err error) {
	processes, apps := c.processes()
	if len(processes) == 0 {
		processes = apps
	}
	for _, p := range processes {
		n, most, err := privateMemory(p.PID)
		if err != nil {
			return 0, 0, err
		}
		now, peak = max(now, n), max(peak, most)
	}
	return now, peak, nil
}

const (
	bytesSent  = `starling_overlay_bytes_total{direction="out"} `
	gossipSent = `starling_overlay_frames_total{direction="out",message="gossip"} `
)

// metric returns the sum of a metric over all of Starling's sidecars.
func (c *cluster) metric(name string) (sum float64, err error) {
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: orderLimit}
	for _, n := range c.nodes {
		if n.metrics == "" {
			continue
		}
		text, err := body(web.Get(n.metrics))
		if err != nil {
			return 0, err
		}
		if _, rest, ok := strings.Cut(string(text), "\n"+name); ok { // a counter can be missing until it has counted something
			number, _, _ := strings.Cut(rest, "\n")
			v, err := strconv.ParseFloat(number, 64)
			if err != nil {
				return 0, err
			}
			sum += v
		}
	}
	return sum, nil
}

func body(r *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(r.Body)
	if r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s %s", r.Request.URL, r.Status, text)
	}
	return text, errors.Join(err, r.Body.Close())
}

// profile runs the workload again, and writes a CPU profile of each process. `go tool pprof` adds up several of them.
func (c *cluster) profile(w workload, dir string) error {
	const during = 3 * time.Second
	dir, err := filepath.Abs(dir)
	if err := cmp.Or(err, os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	path := func(kind string, i int) string {
		return filepath.Join(dir, fmt.Sprintf("%s-%s-%d.pprof", w.name, kind, i))
	}
	apps := c.apps
	if w.language != nil {
		apps = nil // only those in Go write a profile
	}
	for i, a := range apps {
		if _, err := a.do("profile", path("app", i)); err != nil {
			return err
		}
	}
	failed := make([]error, len(c.nodes))
	var wg sync.WaitGroup
	for i, n := range c.nodes {
		if n.admin != "" {
			wg.Go(func() { failed[i] = profileSidecar(n.admin, during, path("sidecar", i)) })
		}
	}
	_, err = w.measure(c, during)
	wg.Wait()
	_, err2 := doAll(apps, "profile")
	return cmp.Or(err, err2, cmp.Or(failed...))
}

func profileSidecar(admin string, during time.Duration, path string) error {
	request := strings.NewReader(fmt.Sprintf(`{"cpu": "%v"}`, during))
	text, err := body(client.HTTPClient(admin).Post("http://localhost/starling.v1.AdminService/Debug", "application/json", request))
	if err != nil {
		return err
	}
	var response struct {
		Files []struct {
			Name string
			Data []byte
		}
	}
	if err := json.Unmarshal(text, &response); err != nil {
		return err
	}
	for _, f := range response.Files {
		if f.Name == "cpu.pprof" && len(f.Data) > 0 {
			return os.WriteFile(path, f.Data, 0o644)
		}
	}
	return errors.New("the sidecar has returned no CPU profile")
}
