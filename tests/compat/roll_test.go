package compat

import (
	"strings"
	"testing"
)

// serving starts a sidecar with a state folder and an application. It joins a seed, unless that is nil.
func (v version) serving(t *testing.T, name string, seed *sidecar) (s *sidecar, stopApp func()) {
	t.Helper()
	config := settings{"state": settings{"folder": t.TempDir()}, "tuning": settings{"detection_factor": 30}}
	if seed != nil {
		config["discovery"] = seed.joining()["discovery"]
	}
	s = v.start(t, name, config)
	_, stopApp = s.background(t, "handle", "upper", "--", "tr", "a-z", "A-Z")
	return s, stopApp
}

// wantMissed makes a call that must not succeed, and must name an instance.
func (s *sidecar) wantMissed(t *testing.T, name string) {
	t.Helper()
	s.do(t, "await 1 --serving upper --timeout 1m")
	out := s.run("multicall upper hi --timeout 1m")
	if out.code == 0 {
		t.Fatalf("the call succeeds without %s: %s", name, out.stdout)
	}
	said := strings.ReplaceAll(out.stdout+out.stderr, "no sidecar answers for", "no answer from") // as 0.17.0 puts it
	check(t, contains(said, "no answer from "+name))
}

func (s *sidecar) awaitSuccess(t *testing.T) {
	t.Helper()
	eventually(t, func() error {
		_, err := s.run("multicall upper hi --timeout 1m").text()
		return err
	})
}

func TestANewSidecarKeepsAnOldOneOnItsRollUntilThatHasEnded(t *testing.T) {
	beginLong(t)
	a, _ := current.serving(t, "a", nil)
	b, stopApp := old.serving(t, "b", a)
	a.do(t, "await 2 --serving upper --timeout 1m")

	b.stop()
	a.wantMissed(t, "b")
	a.restartAs(t, current)
	a.wantMissed(t, "b")

	b.restartAs(t, old)
	a.do(t, "await 2 --serving upper --timeout 1m")
	stopApp()
	eventually(t, func() error {
		out := b.run("call b upper hi")
		return contains(out.stdout+out.stderr, "no application")
	})
	b.stop()
	a.awaitSuccess(t)
	a.restartAs(t, current)
	a.awaitSuccess(t)
}

func TestAnInstanceThatIsForgottenDuringARollbackLeavesTheRoll(t *testing.T) {
	beginLong(t)
	for name, isJoint := range map[string]bool{"a rolling upgrade": false, "a joint upgrade": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, _ := current.serving(t, "a", nil)
			b, _ := current.serving(t, "b", a)
			x, _ := current.serving(t, "x", a)
			a.do(t, "await 3 --serving upper --timeout 1m")
			x.stop()
			a.wantMissed(t, "x")
			restartAll := func(v version) {
				for _, s := range []*sidecar{b, a} {
					s.restartAs(t, v)
					s.do(t, "await 2 --serving upper --timeout 1m")
				}
			}

			restartAll(old)
			a.do(t, "forget x")
			if isJoint {
				a.stop()
				b.stop()
				a.restartAs(t, current)
			}
			restartAll(current)

			a.awaitSuccess(t)
			b.awaitSuccess(t)
		})
	}
}
