package overlay

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/link"
)

// FaultKind is the effect of a fault on the links with a peer.
type FaultKind string

const (
	FaultCut       FaultKind = "cut"       // closes the connections and rejects new ones
	FaultStall     FaultKind = "stall"     // transfers nothing, but does not close the connections
	FaultDelay     FaultKind = "delay"     // delays each message by Value, such as 200ms
	FaultLoss      FaultKind = "loss"      // loses a part of the data, such as 10%; see link.Fault
	FaultBandwidth FaultKind = "bandwidth" // transfers at most Value per second, such as 64KiB
)

// FaultDirection is the direction of a fault.
type FaultDirection string

const (
	FaultBoth FaultDirection = "both"
	FaultIn   FaultDirection = "in"  // data from the peer
	FaultOut  FaultDirection = "out" // data to the peer
)

// Fault describes a fault to inject. The command line, the API and the list of active faults have the same fields.
type Fault struct {
	Peer      string // the name of a node; "*": all peers
	Kind      FaultKind
	Value     string         // depends on Kind; empty for FaultCut and FaultStall
	Direction FaultDirection // empty: FaultBoth, which is the only one for FaultCut
	For       time.Duration  // duration of the fault; at most FaultForMax
}

// FaultForMax is the maximum duration of a fault. Operators forget faults, so each one ends by itself.
const FaultForMax = time.Hour

const (
	faultDelayMax = 10 * time.Second
	faultsMax     = 1024
)

// ErrFaultsOff is the error of Fault if the configuration does not allow faults.
var ErrFaultsOff = errors.New("fault injection is disabled; set faults.allowed: true in this node's configuration")

// String returns the fault as arguments of `starling fault`, without its duration.
func (f Fault) String() string {
	text := strings.TrimSpace(fmt.Sprintf("%s %s %s", f.Kind, f.Peer, f.Value))
	if f.Direction != FaultBoth {
		text += " --direction " + string(f.Direction)
	}
	return text
}

// check returns the effect of the fault on a link, or an error if the fault is invalid.
func (f *Fault) check() (link.Fault, error) {
	effect, err := f.effect()
	switch {
	case err != nil:
	case f.Peer == "":
		err = errors.New(`fault: peer is empty; set a node name or "*" for all peers`)
	case f.Direction != FaultBoth && f.Direction != FaultIn && f.Direction != FaultOut:
		err = fmt.Errorf("fault direction %q is invalid; use %s, %s or %s", f.Direction, FaultBoth, FaultIn, FaultOut)
	case f.Kind == FaultCut && f.Direction != FaultBoth:
		err = fmt.Errorf("a connection cannot be closed in one direction; use %s to block one direction", FaultStall)
	case f.For <= 0 || f.For > FaultForMax:
		err = fmt.Errorf("fault duration %v must be greater than 0 and at most %v", f.For, FaultForMax)
	}
	return effect, err
}

func (f *Fault) effect() (effect link.Fault, err error) {
	var want string
	var valid bool
	switch f.Kind {
	case FaultCut, FaultStall:
		want, valid, effect.Loss = "no value", f.Value == "", 1
	case FaultDelay:
		want = fmt.Sprintf("a duration of at most %v, such as 200ms", faultDelayMax)
		effect.Delay, err = time.ParseDuration(f.Value)
		valid = effect.Delay > 0 && effect.Delay <= faultDelayMax
	case FaultLoss:
		want = "a percentage, such as 10%"
		effect.Loss, err = strconv.ParseFloat(strings.TrimSuffix(f.Value, "%"), 64)
		effect.Loss /= 100
		valid = effect.Loss > 0 && effect.Loss <= 1
	case FaultBandwidth:
		want = "a number of bytes per second, such as 64KiB"
		number, kib := strings.CutSuffix(f.Value, "KiB")
		effect.Rate, err = strconv.Atoi(number)
		if kib {
			effect.Rate *= 1 << 10
		}
		valid = effect.Rate > 0
	default:
		return effect, fmt.Errorf("fault kind %q is invalid; use %s, %s, %s, %s or %s", f.Kind, FaultCut, FaultStall, FaultDelay, FaultLoss, FaultBandwidth)
	}
	if err != nil || !valid {
		return effect, fmt.Errorf("fault value %q is invalid; %s needs %s", f.Value, f.Kind, want)
	}
	return effect, nil
}

// faults has the active faults.
type faults struct {
	mu   sync.Mutex // guards the rest
	list []*activeFault
}

type activeFault struct {
	Fault
	effect link.Fault
	until  time.Time
	timer  *time.Timer
}

func (f *Fault) hits(name string) bool { return f.Peer == "*" || f.Peer == name }

// cuts reports whether a fault prevents new links with a peer.
func (f *faults) cuts(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.list, func(a *activeFault) bool { return a.Kind == FaultCut && a.hits(name) })
}

// end ends some faults. The caller holds mu.
func (f *faults) end(log *slog.Logger, which func(*activeFault) bool) (ended int) {
	f.list = slices.DeleteFunc(f.list, func(a *activeFault) bool {
		if !which(a) {
			return false
		}
		ended++
		a.timer.Stop()
		log.Warn("fault ended", "fault", a.String())
		return true
	})
	return ended
}

// Fault injects a fault. It replaces an active fault with the same peer, kind and direction. It ends after its duration.
func (o *Overlay) Fault(fault Fault) error {
	if !o.cfg.Faults {
		return ErrFaultsOff
	}
	fault.Direction = cmp.Or(fault.Direction, FaultBoth)
	effect, err := fault.check()
	if err != nil {
		return err
	}
	f := &o.faults
	f.mu.Lock()
	f.end(o.log, func(old *activeFault) bool {
		return old.Peer == fault.Peer && old.Kind == fault.Kind && old.Direction == fault.Direction
	})
	if len(f.list) >= faultsMax {
		f.mu.Unlock()
		return fmt.Errorf("fault: %d faults are active, which is the maximum; clear some first", faultsMax)
	}
	a := &activeFault{Fault: fault, effect: effect, until: time.Now().Add(fault.For)}
	a.timer = time.AfterFunc(fault.For, func() { o.endFaults(func(other *activeFault) bool { return other == a }) })
	f.list = append(f.list, a)
	f.mu.Unlock()
	o.log.Warn("fault injected; end it with `starling fault clear`", "fault", fault.String(), "for", fault.For)
	o.applyFaults()
	return nil
}

// Faults returns the active faults with their remaining durations.
func (o *Overlay) Faults() []Fault {
	f := &o.faults
	f.mu.Lock()
	defer f.mu.Unlock()
	var list []Fault
	for _, a := range f.list {
		left := a.Fault
		left.For = time.Until(a.until)
		list = append(list, left)
	}
	return list
}

// ClearFaults ends the faults of a peer, or all if peer is empty. It returns how many there were.
func (o *Overlay) ClearFaults(peer string) int {
	return o.endFaults(func(a *activeFault) bool { return peer == "" || a.Peer == peer })
}

func (o *Overlay) endFaults(which func(*activeFault) bool) int {
	o.faults.mu.Lock()
	ended := o.faults.end(o.log, which)
	o.faults.mu.Unlock()
	o.applyFaults()
	return ended
}

// applyFaults applies the active faults to all links.
func (o *Overlay) applyFaults() {
	for _, l := range o.table.all() {
		o.applyFaultsTo(l)
	}
}

func (o *Overlay) applyFaultsTo(l *link.Link) {
	f := &o.faults
	f.mu.Lock()
	defer f.mu.Unlock()
	var in, out link.Fault
	for _, a := range f.list {
		if !a.hits(l.Peer.Name) {
			continue
		}
		if a.Kind == FaultCut {
			l.Break()
			return
		}
		if a.Direction != FaultOut {
			in = in.With(a.effect)
		}
		if a.Direction != FaultIn {
			out = out.With(a.effect)
		}
	}
	l.SetFaults(in, out)
}
