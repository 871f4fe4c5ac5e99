package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/internal/base/rendezvous"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// namesMax limits the callers and the methods of a mark. Calls of further callers count for another one.
const namesMax = 64

// Key identifies a mark.
type Key struct {
	Instance string `json:"instance"`
	Recovery string `json:"recovery"` // the method that makes up for the calls
}

// inState returns the key of the mark in the replicated state.
func (k Key) inState() string {
	key := protocol.OwnBucket + "/" + k.Instance + "/" + k.Recovery
	if len(key) > protocol.MaxName {
		return fmt.Sprintf("%s/%x", protocol.OwnBucket, rendezvous.Rank(key))
	}
	return key
}

func (k Key) compare(other Key) int {
	return cmp.Or(strings.Compare(k.Instance, other.Instance), strings.Compare(k.Recovery, other.Recovery))
}

// A Mark records that an instance has not run some calls, or may not have. Without callers, it only records the last
// recovery. Nodes of later releases read its JSON, so fields can only be added. Copies share its lists and its map,
// which are never changed.
type Mark struct {
	Key

	Address string `json:"address,omitempty"` // of an instance that was no member, and can join under another name
	IsPod   bool   `json:"pod,omitempty"`

	Callers  map[string]int `json:"callers,omitempty"` // the number of missed calls, by the name of the calling node
	Methods  []string       `json:"methods,omitempty"` // of these calls, sorted
	IsForAll bool           `json:"all,omitempty"`     // one of them was for all applications of the instance
	Since    time.Time      `json:"since,omitzero"`    // of the first one

	IsCold bool     `json:"cold,omitempty"` // the pod had never been ready, so a flush costs it nothing
	Then   []string `json:"then,omitempty"` // the recoveries that have overtaken this one, see order.go
	Why    Reason   `json:"why,omitempty"`  // it has taken the place of kept requests
	// Adopted identifies the open holds whose part for this instance the mark includes, also after its recovery.
	Adopted []string `json:"adopted,omitempty"`

	Failures int      `json:"failures,omitempty"` // of the recovery
	Verdict  string   `json:"verdict,omitempty"`  // of the last failure
	Problem  string   `json:"problem,omitempty"`  // the same with its reason
	Denied   []string `json:"denied,omitempty"`   // the nodes that api.rules does not allow to make the call

	Recovered time.Time `json:"recovered,omitzero"` // when the last recovery succeeded
}

// Calls returns the number of missed calls.
func (m Mark) Calls() (calls int) {
	for _, count := range m.Callers { // any order: a sum
		calls += count
	}
	return calls
}

func (m Mark) isOpen() bool { return len(m.Callers) > 0 }

// wasRecoveredSince reports whether a recovery has succeeded since an earlier state of the mark. An expiry also changes
// Recovered, but to zero. The order of the two times proves nothing, because different clocks have set them.
func (m Mark) wasRecoveredSince(before Mark) bool {
	return !m.Recovered.IsZero() && !m.Recovered.Equal(before.Recovered)
}

// covers reports whether the mark asks for all that another one with its key does.
func (m Mark) covers(other Mark) bool {
	lacks := func(method string) bool { return !slices.Contains(m.Methods, method) }
	return m.isOpen() && (m.IsForAll || !other.IsForAll) && !slices.ContainsFunc(other.Methods, lacks)
}

// plus returns the mark with further calls.
func (m Mark) plus(other Mark) Mark {
	return m.join(other, func(a, b int) int { return a + b })
}

// merge returns one mark for two copies that nodes have written at the same time. Only the caller increases its number,
// so the higher one is the newer one.
func (m Mark) merge(other Mark) Mark {
	return m.join(other, func(a, b int) int { return max(a, b) })
}

func (m Mark) join(other Mark, count func(a, b int) int) Mark {
	callers := map[string]int{}
	maps.Copy(callers, m.Callers)
	var added []string
	for name, calls := range other.Callers { // any order: added is sorted
		if known := callers[name]; known > 0 {
			callers[name] = count(known, calls)
		} else {
			added = append(added, name)
		}
	}
	slices.Sort(added)
	for _, name := range added {
		calls := other.Callers[name]
		if len(callers) == namesMax {
			name = slices.Min(slices.Collect(maps.Keys(callers))) // any order: a minimum
		}
		callers[name] = count(callers[name], calls)
	}
	if !m.isOpen() || (other.isOpen() && other.Since.Before(m.Since)) {
		m.Since = other.Since
	}
	if other.Failures > m.Failures {
		m.Failures = other.Failures
		m.Verdict = other.Verdict
		m.Problem = other.Problem
	}
	m.Recovered = deadline.Later(m.Recovered, other.Recovered)
	m.Callers = callers
	m.Methods = union(m.Methods, other.Methods)
	m.Methods = m.Methods[:min(len(m.Methods), namesMax)]
	m.Denied = union(m.Denied, other.Denied)
	m.Why = cmp.Or(m.Why, other.Why)
	m.Address = cmp.Or(m.Address, other.Address)
	m.Then = union(m.Then, other.Then)
	m.Adopted = union(m.Adopted, other.Adopted)
	m.IsPod = m.IsPod || other.IsPod
	m.IsCold = m.IsCold || other.IsCold
	m.IsForAll = m.IsForAll || other.IsForAll
	return m
}

// beyond returns what is left of a mark after the recovery of an earlier copy, which began at some time. The result is
// still open, because only the numbers are for people: they cannot prove that no further call was missed.
func (m Mark) beyond(covered Mark, began time.Time) Mark {
	rest := map[string]int{}
	for name, calls := range m.Callers { // any order: the result is a map
		if calls > covered.Callers[name] {
			rest[name] = calls - covered.Callers[name]
		}
	}
	if len(rest) > 0 {
		m.Callers = rest
	}
	return Mark{
		Key: m.Key, Address: m.Address, IsPod: m.IsPod, Adopted: m.Adopted,
		Callers: m.Callers, Methods: m.Methods, IsForAll: m.IsForAll, Since: began, Then: m.Then,
	}
}

// union returns the sorted names of both lists. It changes neither.
func union(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}
