package mutations

import "fmt"

// mutation is a change of the production code that violates an invariant.
type mutation struct {
	invariant string
	what      string // what the mutant does
	file      string
	old, new  string // old must occur exactly once in file
	by        catcher
	message   string // part of the output of the test; empty: the code of the invariant, or the name of the test
}

// catcher is the test that must fail.
type catcher struct {
	pkg, test string
	seed      uint64 // of TestSwarm
	rapid     bool   // the test has random cases
}

// swarmSeeds is the number of seeds that TestSwarm has by default.
const swarmSeeds = 240

func swarm(seed uint64) catcher {
	return catcher{pkg: "overlay/internal/sim", test: "TestSwarm", seed: seed}
}

func property(pkg, test string) catcher { return catcher{pkg: pkg, test: test, rapid: true} }

func test(pkg, test string) catcher { return catcher{pkg: pkg, test: test} }

func (c catcher) String() string {
	if c.seed > 0 {
		return fmt.Sprintf("TestSwarm with seed %d", c.seed)
	}
	return fmt.Sprintf("%s in %s", c.test, c.pkg)
}

// want returns the text that the output of the test must contain.
func (m *mutation) want() string {
	switch {
	case m.message != "":
		return m.message
	case m.by.seed > 0:
		return m.invariant + ":"
	}
	return "--- FAIL: " + m.by.test
}
