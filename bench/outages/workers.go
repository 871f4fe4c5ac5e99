package outages

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// This file has a second kind of shop, whose caches are in the memory of its workers. Each of four machines runs
// bench/apps/cacher, and a fifth one runs Redis as their database.

// WorkerPort is where a worker serves its reads and writes.
const WorkerPort = ":7830"

const (
	workerKeys  = 100
	readEvery   = 250 * time.Millisecond // each worker reads each key
	outageFor   = 20 * time.Second
	workersRest = 15 * time.Second // after each operation; it counts for that operation
)

// WorkerSystems lists the caches that a worker can have.
var WorkerSystems = []System{
	{Name: "starling", About: "the cache of Starling's library"},
	{Name: "redis", About: "Redis' client-side cache"},
}

// A WorkerOperation happens to one of the instances, or to all in turn.
type WorkerOperation struct {
	Name, About string
	run         func(s *shop, victim instance, all []instance)
}

// An instance is a machine with a worker. Only Starling gives it a sidecar.
type instance struct{ worker, sidecar *machine }

// WorkerOperations lists the operations of that shop.
var WorkerOperations = []WorkerOperation{
	{"nothing", "nothing fails", func(s *shop, _ instance, _ []instance) { s.sleep(outageFor) }},
	{"roll-workers", "the workers restart one after another", func(s *shop, _ instance, all []instance) {
		for _, i := range all {
			i.worker.restart()
			s.sleep(outageFor / 4)
		}
	}},
	{"kill-sidecar", "a sidecar is dead for 20 s", func(s *shop, victim instance, _ []instance) {
		victim.sidecar.stop(syscall.SIGKILL)
		s.sleep(outageFor)
		victim.sidecar.start()
	}},
	{"hang-sidecar", "a sidecar hangs for 20 s", func(s *shop, victim instance, _ []instance) {
		if child := victim.sidecar.child; child != nil {
			child.Signal(syscall.SIGSTOP)
			defer child.Signal(syscall.SIGCONT)
		}
		s.sleep(outageFor)
	}},
	{"cut-machine", "a machine reaches only its users for 20 s", func(s *shop, victim instance, _ []instance) {
		victim.worker.cutOff(func() { s.sleep(outageFor) })
	}},
}

// RunWorkers is like Run, for the shop whose workers have the caches. The system is one of WorkerSystems.
func (t Trial) RunWorkers(ctx context.Context, dir string) (rows WorkerRows, _ error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	s := &shop{Trial: t, dir: dir, judge: newJudge()}
	s.ctx, s.fail = context.WithCancelCause(ctx)
	defer s.close()
	all, err := s.buildWorkers()
	if err != nil {
		return nil, err
	}
	random, versions := rand.New(rand.NewPCG(uint64(t.Seed), 0)), newVersions()
	victim := all[random.IntN(len(all))]
	s.useWorkers(all, versions, random.Uint64(), func() {}) // the caches fill
	for _, o := range WorkerOperations {
		figures := s.useWorkers(all, versions, random.Uint64(), func() { o.run(s, victim, all) })
		if s.ctx.Err() != nil {
			break
		}
		rows = append(rows, WorkerRow{Operation: o.Name, System: t.System.Name, Seed: t.Seed, ReadFigures: figures})
	}
	return rows, context.Cause(s.ctx)
}

// buildWorkers creates the machines, and starts their processes.
func (s *shop) buildWorkers() (all []instance, _ error) {
	if err := s.addRouter(); err != nil {
		return nil, err
	}
	balancers, servers := s.add("balancer", 1, ""), s.add("database", 1, "")
	workers := s.add("worker", 4, WorkerPort+"/0")
	key, err := exec.Command(s.Starling, "keygen").Output()
	if s.must(err); s.ctx.Err() != nil {
		return nil, context.Cause(s.ctx)
	}
	s.balancer = balancers[0]
	s.transport = s.balancer.transport()
	s.must(s.router.exempt("add", s.balancer))
	s.startDatabase(servers[0])
	var contacts []string
	for _, m := range workers {
		contacts = append(contacts, strconv.Quote(m.ip+":7827"))
	}
	for _, m := range workers {
		sidecar := &machine{namespace: m.namespace, shop: s, name: m.name + "-sidecar", ip: m.ip}
		socket := filepath.Join(sidecar.disk(), "api.sock")
		m.command = []string{s.Cacher, s.System.Name, servers[0].ip + redisPort}
		m.env = []string{"STARLING_SOCKET=" + socket}
		if s.System.Name == "starling" {
			const config = "{cluster: shop, name: %s, listen: %q, security: {key: %q}, api: {socket: %q}, " +
				"http: {listen: %q}, discovery: {sources: [{kind: static, contacts: [%s]}]}}"
			text := fmt.Sprintf(config, m.name, m.ip+":7827", strings.TrimSpace(string(key)), socket, statusPort,
				strings.Join(contacts, ", "))
			s.must(os.WriteFile(sidecar.disk()+".yaml", []byte(text), 0o600))
			sidecar.command = []string{s.Starling, "agent", "--config", sidecar.disk() + ".yaml"}
			sidecar.ready = statusPort + "/readyz"
		}
		s.machines = append(s.machines, sidecar)
		all = append(all, instance{m, sidecar})
	}
	together(s.machines, (*machine).start)
	together(workers, (*machine).start)
	s.machines = append(s.machines, workers...)
	return all, context.Cause(s.ctx)
}

const redisPort = ":6379"

func (s *shop) startDatabase(m *machine) {
	command := exec.Command("redis-server", "--bind", m.ip, "--protected-mode", "no", "--save", "")
	command.Dir = s.dir
	_, err := m.Start(m.disk()+".log", command)
	s.must(err)
	s.await("Redis listens", func() bool {
		conn, err := s.balancer.dial(s.ctx, "tcp", m.ip+redisPort)
		return err == nil && conn.Close() == nil
	})
}

// useWorkers reads and writes during an operation, and during the rest after it.
func (s *shop) useWorkers(all []instance, v *versions, seed uint64, operation func()) ReadFigures {
	ctx, stop := context.WithCancel(s.ctx)
	var users sync.WaitGroup
	for _, i := range all {
		users.Go(func() {
			for sleep(ctx, readEvery) {
				users.Go(func() { s.readAll(i.worker, v) })
			}
		})
	}
	users.Go(func() {
		random := rand.New(rand.NewPCG(seed, 0))
		for sleep(ctx, time.Duration(random.ExpFloat64()/purgesPerSecond*float64(time.Second))) {
			writer, key := all[random.IntN(len(all))].worker, random.IntN(workerKeys)
			users.Go(func() { s.write(writer, key, v) })
		}
	})
	operation()
	s.sleep(workersRest)
	stop()
	users.Wait()
	together(s.machines, (*machine).mustRun)
	return v.finish()
}

// readAll skips a worker that restarts, as a load balancer would.
func (s *shop) readAll(worker *machine, v *versions) {
	began := time.Now()
	_, body, _ := s.request(http.MethodGet, worker.ip+WorkerPort+"/"+strconv.Itoa(workerKeys), senderTimeout)
	var reads []Read
	if json.Unmarshal(body, &reads) == nil {
		v.read(began, reads)
	}
}

func (s *shop) write(worker *machine, key int, v *versions) {
	_, body, _ := s.request(http.MethodPut, worker.ip+WorkerPort+"/"+strconv.Itoa(key), senderTimeout)
	if version, err := strconv.ParseInt(string(body), 10, 64); err == nil {
		v.written(time.Now(), key, version)
	}
}
