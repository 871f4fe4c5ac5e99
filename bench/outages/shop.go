package outages

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// Settle is the default time after an operation. It exceeds the sender's timeout, and the 30 seconds that Starling
	// keeps between two flushes.
	Settle = 40 * time.Second
	// patience limits each wait for a process. Only a hang reaches it.
	patience = 2 * time.Minute
)

// A Trial puts one shop with one system through operations, one after another.
type Trial struct {
	Files
	System     System
	Seed       int // chooses the victims and the times of the purges
	Operations []Operation
	Settle     time.Duration // after each operation; it counts for that operation
	Turn       *sync.Mutex   // shared by all trials, so that only one imports at a time
}

// A shop has the machines of a trial. After the first error, all its waits return at once.
type shop struct {
	Trial
	dir   string
	ctx   context.Context
	fail  context.CancelCauseFunc
	judge *judge

	router    router
	balancer  *machine
	transport http.RoundTripper // of the load balancer
	caches    []*cache
	entries   []*machine
	servers   []*machine
	machines  []*machine // all but the load balancer

	namespaces []*namespace
	background sync.WaitGroup  // the purges on their way, and the health checks
	delays     []time.Duration // by how much each change of a page was late
}

// Run runs the trial, and reports each row when it is complete. It creates dir for the files and logs. Run
// returns how late each page was changed, which shows whether the machine was too busy.
func (t Trial) Run(ctx context.Context, dir string, report func(Row)) ([]time.Duration, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	s := &shop{Trial: t, dir: dir, judge: newJudge()}
	s.ctx, s.fail = context.WithCancelCause(ctx)
	defer s.close()
	if err := s.build(); err != nil {
		return nil, err
	}
	s.open()
	s.measure(Operation{Name: "warm-up", run: func(victims) {}}, warmAfter+5*time.Second)
	for _, operation := range t.Operations {
		row := s.measure(operation, t.Settle)
		if s.ctx.Err() != nil {
			break
		}
		report(row)
	}
	return s.delays, context.Cause(s.ctx)
}

func (s *shop) addRouter() error {
	n, err := newNamespace()
	if err != nil {
		return err
	}
	s.namespaces = append(s.namespaces, n)
	s.router = router{n}
	return s.router.forward()
}

// build creates the machines, and installs the system.
func (s *shop) build() error {
	if err := s.addRouter(); err != nil {
		return err
	}
	balancers := s.add("balancer", 1, "")
	caches := s.add("cache", 4, statusPort+"/readyz")
	s.entries = s.add("entry", 2, entryPort+"/healthz")
	s.servers = s.add("server", s.System.servers, "")
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	s.balancer = balancers[0]
	s.transport = s.balancer.transport()
	s.machines = slices.Concat(caches, s.entries, s.servers)
	for _, m := range caches {
		c := &cache{machine: m}
		c.open()
		s.caches = append(s.caches, c)
	}
	return s.System.install(s)
}

// add creates machines of one kind.
func (s *shop) add(kind string, count int, ready string) (added []*machine) {
	for i := range count {
		n, err := newNamespace()
		if err != nil {
			s.fail(err)
			return nil
		}
		s.namespaces = append(s.namespaces, n)
		ip := fmt.Sprintf("10.9.0.%d", 10+len(s.namespaces))
		m := &machine{namespace: n, shop: s, name: fmt.Sprintf("%s-%d", kind, i+1), ip: ip, ready: ready}
		s.must(s.router.connect(m))
		added = append(added, m)
	}
	return added
}

// open starts the system, and waits until each entry point accepts purges.
func (s *shop) open() {
	together(s.machines, (*machine).start)
	for _, m := range s.entries {
		s.await("a purge succeeds at "+m.name, func() bool {
			status, _, _ := s.request("PURGE", m.ip+entryPort+"/first", senderTimeout)
			return status == http.StatusOK
		})
		s.background.Go(func() { s.checkHealth(m) })
	}
}

// measure runs an operation while pages change.
func (s *shop) measure(o Operation, settle time.Duration) Row {
	// Each operation has its own random numbers, so they do not depend on how long a system has needed for the others.
	random := rand.New(rand.NewPCG(uint64(s.Seed), uint64(crc32.ChecksumIEEE([]byte(o.Name)))))
	row := Row{Operation: o.Name, System: s.System.Name, Seed: s.Seed, Began: time.Now()}
	v := victims{s, s.caches[random.IntN(len(s.caches))], s.entries[random.IntN(len(s.entries))], &row}
	ctx, stop := context.WithCancel(s.ctx)
	var changes sync.WaitGroup
	changes.Go(func() { s.changePages(ctx, random) })
	o.run(v)
	s.sleep(settle)
	stop()
	changes.Wait()
	together(s.machines, (*machine).mustRun)
	row.OtherFlushes = s.judge.flushesExcept(v.cache.name)
	row.Figures, row.Notes = s.judge.finish(time.Now())
	return row
}

func (s *shop) close() {
	s.fail(errors.New("the shop has closed"))
	s.background.Wait()
	for _, c := range s.caches {
		c.close()
	}
	for _, n := range s.namespaces {
		n.close()
	}
}

// must fails the run if there is an error.
func (s *shop) must(err error) {
	if err != nil {
		s.fail(err)
	}
}

func (s *shop) sleep(d time.Duration) { sleep(s.ctx, d) }

func (s *shop) note(format string, args ...any) { s.judge.note(time.Now(), format, args...) }

// await waits until a condition is true, or the run has failed.
func (s *shop) await(what string, condition func() bool) {
	deadline := time.Now().Add(patience)
	for s.ctx.Err() == nil && !condition() {
		if time.Now().After(deadline) {
			s.fail(fmt.Errorf("this has not happened within %v: %s", patience, what))
		}
		s.sleep(50 * time.Millisecond)
	}
}
