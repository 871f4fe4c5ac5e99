// Package overload decides whether a node or its cluster is short of CPU time, and what the protocols do about it. It
// does not measure times: the directory reports the signs to a Meter, and the core passes its Level to the other parts.
//
// On overloaded machines, timeouts hit members that are only slow. Each timeout causes broadcasts, copies and
// handshakes, and these cause more timeouts, so the overload would outlast its cause. There are three thresholds:
//
//	late       the score is above 0            this node trusts its own timeouts less
//	slow       the score is at least 3         it also saves handshakes; a single pause adds only 2
//	strained   3 members were slow in 10 s     it also gives accused members more time, and probes less
//
// The score is the local health multiplier of Lifeguard (section IV-A). It is not enough by itself, because a node with
// little work gets the CPU in time. So a node also watches the others. A dead member never responds, so it strains no
// node.
package overload

import (
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// slowScore is the score from which a node counts as slow, for itself and for its peers.
	slowScore = 3
	// StrainFactor is the least factor for the timeouts of a strained node.
	StrainFactor = 5
	// StrainPause is the least time between two passes of a strained node over the whole member list.
	StrainPause = protocol.PassPauseMax
)

// Level is the overload that a node sees. The zero value is none. Protocols use its methods, and not its fields.
type Level struct {
	Score      int  // rises when this node is late, and falls when it is punctual
	IsStrained bool // several members are slow but alive
}

func (l Level) isLate() bool { return l.Score > 0 }

func (l Level) isOverloaded() bool { return l.Score >= slowScore || l.IsStrained }

// Scope is what an overload affects, as operators see it. Its values are those of a metric.
type Scope int

// The scopes.
const (
	None Scope = iota
	Node
	Cluster
)

func (s Scope) String() string { return [...]string{"none", "node", "cluster"}[s] }

// Scope returns what is overloaded.
func (l Level) Scope() Scope {
	switch {
	case l.IsStrained:
		return Cluster
	case l.isOverloaded():
		return Node
	}
	return None
}

// Timeout returns how long to wait for a response that a healthy cluster gives within the usual time.
func (l Level) Timeout(usual time.Duration) time.Duration {
	return max(usual*time.Duration(l.Score+1), l.Grace(usual))
}

// Grace returns how long a member may take to refute a report. When a partition ends, all members do that at once.
func (l Level) Grace(usual time.Duration) time.Duration {
	if l.IsStrained {
		return usual * StrainFactor
	}
	return usual
}

// ListPause returns the least time between two passes over the member list, or two exchanges of it. In a strained
// cluster the lists differ all the time, because broadcasts are late.
func (l Level) ListPause(usual time.Duration) time.Duration {
	if l.IsStrained {
		return max(usual, StrainPause)
	}
	return usual
}

// DoubtsItself reports whether this node's own delay may be the reason why it has missed a response.
func (l Level) DoubtsItself() bool { return l.isLate() }

// TrustsTimeouts reports whether a timeout means that the other node has failed.
func (l Level) TrustsTimeouts() bool { return !l.isLate() && !l.IsStrained }

// AwaitsHandshakes reports whether a dial is patient, see protocol.Dial. A healthy node is not, because an address that
// accepts the connection and stays silent would use up the time for the next address.
func (l Level) AwaitsHandshakes() bool { return !l.TrustsTimeouts() }

// NeedsMoreEvidence reports whether an accused member gets more time before it is down.
func (l Level) NeedsMoreEvidence() bool { return l.IsStrained }

// DefersChecks reports whether probes and exchanges of the member list wait, unless an accusation needs them.
func (l Level) DefersChecks() bool { return l.IsStrained }

// SavesHandshakes reports whether this node omits the connections that it does not need, and never exceeds the Budget
// for those of second copies.
func (l Level) SavesHandshakes() bool { return l.isOverloaded() }

// SavesMessages reports whether calls avoid relays where they can, relays report less often, and pooled links are not
// measured again.
func (l Level) SavesMessages() bool { return l.isOverloaded() }
