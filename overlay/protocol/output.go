package protocol

import (
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
)

// Output is an action that the caller of the core must carry out, or an event for the
// layer above. The set is closed.
//
//sumtype:decl
type Output interface{ output() }

// Out collects outputs in the order in which they must be carried out.
type Out struct{ List []Output }

// Add appends an output.
func (o *Out) Add(out Output) { o.List = append(o.List, out) }

// --- for the network ------------------------------------------------------------

// Send sends a message over a link. If the link has ended, the message is dropped.
type Send struct {
	Link LinkID
	Msg  Message
}

// SendTo sends a message to a node over any link, or over a new pooled link. Only state
// machines use it: the core replaces it by Send and Dial. If the node cannot be reached,
// the core calls SendFailed of the state machine that Owner names.
type SendTo struct {
	Owner Owner
	Peer  PeerInfo
	Msg   Message
	Fresh bool // do not use a link of the active view, because it may be broken
}

// KeepOpen asks for open links to these nodes, because many messages to them will follow.
// Only state machines use it: the core dials the missing links.
type KeepOpen struct{ Peers []PeerInfo }

// Owner is the part of the core that requested a dial or a message.
type Owner uint8

const (
	OwnerViews Owner = iota + 1
	OwnerDirectory
	OwnerCalls
	OwnerHeal
	OwnerState
)

func (o Owner) String() string {
	switch o {
	case OwnerViews:
		return "peers"
	case OwnerDirectory:
		return "membership"
	case OwnerCalls:
		return "calls"
	case OwnerHeal:
		return "healing"
	case OwnerState:
		return "state"
	default:
		panic("protocol: unknown owner")
	}
}

// DialTag makes the tag of a dial from its owner and a number below 2^56 that the owner
// uses only once.
func DialTag(owner Owner, n uint64) uint64 { return uint64(owner)<<56 | n }

// DialOwner returns the owner of a dial. It returns 0 for the tag of an accepted link.
func DialOwner(tag uint64) Owner { return Owner(tag >> 56) }

// Dial opens a connection. The response is exactly one LinkUp or DialFailed with the same
// Tag.
type Dial struct {
	Tag     uint64 // made by DialTag, unique in this process
	Owner   Owner
	Kind    LinkKind
	Addrs   []string      // to be tried in this order
	Expect  peer.ID       // the node that must respond; zero: any node except this one
	Timeout time.Duration // for all addresses together
	// IsPatient gives the handshake a time of its own once an address has accepted the connection: as much as the
	// other side allows. That side is then probably alive, and would only be overloaded further by the next attempt.
	IsPatient bool
}

// Hangup closes a link. A LinkDown follows.
type Hangup struct {
	Link  LinkID
	Why   string // for people
	Flush bool   // first write the messages that were sent before, for at most a second
}

// --- for the layer above ----------------------------------------------------------

// Dispatch passes a call to the local applications. The response is exactly one
// LocalResult, even if it is late.
type Dispatch struct {
	ID      CallID
	From    PeerInfo // the caller
	Direct  bool     // the caller has sent the request to this node over a connection that proves From; otherwise From is a claim
	Request Request
	Budget  time.Duration // the remaining time
}

// CancelDispatch reports that the result of a Dispatch is no longer needed. The
// LocalResult is still required.
type CancelDispatch struct {
	ID  CallID
	Why string
}

// DeadlinePassed is the reason of a CancelDispatch if there was no result before the
// deadline of the call.
const DeadlinePassed = "the deadline has passed"

// CallStarted has the targets of a call. Exactly one CallVerdict follows for each of them.
type CallStarted struct {
	Ref     uint64
	ID      CallID
	Roster  *Roster // the member list from which the targets were selected
	Targets []*Member
}

// CallVerdict is the result of a call at one target.
type CallVerdict struct {
	Ref      uint64
	Node     peer.ID
	Verdict  Verdict
	Executed Executed
	Stage    Stage
	Elapsed  time.Duration
	Attempts int
	Reason   string // for people
	Result   Result // with Replied and AppError
	Extra    bool   // the node replied although it was not a target
	Name     string // with Extra: the name that the node reports, if any
}

// CallDone ends a call. All targets have had their CallVerdict.
type CallDone struct {
	Ref  uint64
	Late int // results that arrived after the verdict of their target
}

// WhyLeaving is the reason in CallRefused and Published after the node has begun to leave the cluster.
const WhyLeaving = "this node is leaving the cluster"

// CallRefused reports that a call could not start because of a local limit, or because the node is leaving.
type CallRefused struct {
	Ref uint64
	Why string
}

// Published is the response to Publish.
type Published struct {
	Ref uint64
	ID  MsgID
	Err string // why the message was rejected; empty: it was sent
}

// Deliver has a broadcast message for the local applications. Each message is delivered
// at most once.
type Deliver struct {
	ID    MsgID
	Body  CastBody
	Hops  uint16
	Local bool // this node published it
}

// Gap reports that the next Count messages of an origin are lost. If Count is 0, messages that concern the applications of this node
// may be lost, and their number is unknown.
type Gap struct {
	Origin peer.ID
	Stream uint8
	Count  uint64
}

// Finished reports that an origin has left, and that each of its messages in some streams was delivered or reported in a Gap.
type Finished struct {
	Origin  peer.ID
	Streams uint32 // bit i stands for stream i
}

// ChangeKind is how a member changed.
type ChangeKind uint8

const (
	ChangeUp ChangeKind = iota + 1
	ChangeUpdated
	ChangeSuspect
	ChangeUnsuspect
	ChangeDown
	ChangeLeft
)

func (k ChangeKind) String() string {
	return name(int(k), "up", "updated", "suspect", "unsuspect", "down", "left")
}

// MemberChange is one change of one member.
type MemberChange struct {
	Kind   ChangeKind
	Member *Member
}

// MembersChanged has the changes of the member list since the last MembersChanged. One follows each change of a member in the roster.
// It is empty if nothing is left to report, for example if a member has come and left since the last one.
type MembersChanged struct {
	Changes []MemberChange
	// IsSynced is set once this node has received its first member list, or has stopped waiting for it. The first report
	// with it has the rest of that list.
	IsSynced bool
}

// NeighborUp reports that a node is in the active view now.
type NeighborUp struct {
	Link LinkID
	Peer PeerInfo
}

// NeighborDraining reports that a node has left the active view. Its link stays open until
// the running calls on it have ended. Nothing new is sent over it.
type NeighborDraining struct {
	Link LinkID
	Peer peer.ID
}

// NeighborDown reports that the link to a node of the active view, or to one that was
// draining, has ended.
type NeighborDown struct {
	Link LinkID
	Peer peer.ID
	Why  string // for people
	Down DownWhy
}

// DownFailed is the Why of a NeighborDown if the connection ended without an announcement.
const DownFailed = "the connection was lost"

// ContactsWanted asks discovery to look for nodes now, because this node has too few
// peers.
type ContactsWanted struct{ Why string }

// Gone is the response to Leave: the node has left the cluster.
type Gone struct{ Unconfirmed Unconfirmed }

// Fatal reports that this process must end. Why has the reason for people: a short one, a
// colon and the details.
type Fatal struct {
	Why         string
	IsNameInUse bool // see NameInUse
}

// NameInUse is the reason of a Fatal at a new node if another node has its name.
func NameInUse(by PeerInfo) string {
	return "node name in use: the node at " + by.where() + " is called " + by.Name +
		"; choose a different name for this node, or stop the other one"
}

// Replaced is the reason of a Fatal at a node if a newer process has taken over its name.
func Replaced(by PeerInfo) string {
	return "replaced: the newer process at " + by.where() + " has taken the node name " + by.Name
}

func (p PeerInfo) where() string {
	if len(p.Addrs) == 0 {
		return "an unknown address"
	}
	return p.Addrs[0]
}

// Ignored reports a message that had no effect. Why is the label of a metric: a constant
// that never contains received data.
type Ignored struct {
	Why  string
	Peer peer.ID
	// Link is the link over which the message arrived. The core sets it. It is zero for the
	// content of broadcasts, because nodes forward it before they know whether it is valid.
	Link LinkID
}

// IsViolation reports whether no correct node sends such a message. If Link is set, the peer
// of this link is not a correct node.
func (i Ignored) IsViolation() bool {
	switch i.Why {
	case "neighbor_message_on_wrong_link", "request_with_wrong_node_id", "call_on_wrong_link", "call_for_wrong_node", "call_invalid_size",
		"broadcast_malformed", "record_invalid_incarnation", "record_invalid_version", "record_invalid_down_state",
		"report_about_wrong_node", "report_invalid_counter", "report_newer_than_record", "unexpected_pong":
		return true
	default:
		return false
	}
}

// --- between the state machines: the core processes these itself --------------------

// PublishRecords broadcasts records of the member list.
type PublishRecords struct{ Records []Record }

// LinkTiming has the result of a measurement with a ping.
type LinkTiming struct {
	Link   LinkID
	RTT    time.Duration
	Offset time.Duration // the local monotonic clock minus that of the peer, ± RTT/2
}

// DeliverBody has a received broadcast message.
type DeliverBody struct {
	ID    MsgID
	Body  Body
	Hops  uint16
	Local bool // this node published it
}

func (Send) output()             {}
func (SendTo) output()           {}
func (KeepOpen) output()         {}
func (Dial) output()             {}
func (Hangup) output()           {}
func (Dispatch) output()         {}
func (CancelDispatch) output()   {}
func (CallStarted) output()      {}
func (CallVerdict) output()      {}
func (CallDone) output()         {}
func (CallRefused) output()      {}
func (Published) output()        {}
func (Deliver) output()          {}
func (Gap) output()              {}
func (Finished) output()         {}
func (MembersChanged) output()   {}
func (NeighborUp) output()       {}
func (NeighborDraining) output() {}
func (NeighborDown) output()     {}
func (ContactsWanted) output()   {}
func (Gone) output()             {}
func (Fatal) output()            {}
func (Ignored) output()          {}
func (PublishRecords) output()   {}
func (LinkTiming) output()       {}
func (DeliverBody) output()      {}
