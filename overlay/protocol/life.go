package protocol

// Searched reports what discovery has found out. It replaces the previous one.
type Searched struct {
	// Done is set if no other node runs at the addresses of discovery, except members.
	Done bool
	// NamesNobody is set if discovery names no other node, so that none can know better about an old file.
	NamesNobody bool
	// Open has contacts for which that is unknown. The core connects to them if it waits only for this, or has its entries.
	Open []Contact
	// Recalled has former members of a restarted seed. They are probed at once and in parallel, so there must be few.
	Recalled []Contact
}

// Probe asks a node that has joined to connect to some addresses once. The handshake shows what runs there, and a node
// that is no member gets a link. The core skips addresses beyond its limit of concurrent probes.
type Probe struct{ Contacts []Contact }

// Joining reports progress of a new node: a peer with complete entries has sent some of them, or the member list.
type Joining struct {
	Members bool // the member list is complete now
	Full    bool // there is no memory for the entries
}

// Unconfirmed describes the shared entries that a leaving node could not hand over. It is zero if another node has them all.
type Unconfirmed struct {
	Entries int    // of the parts of the state that no other node has confirmed
	Written int    // keys that this node has written since a peer last had equal entries; a lower bound
	Keys    string // the first of them, separated by spaces
	HasOwn  bool   // there are entries of OwnBucket too, which the other fields omit
}

func (Searched) input() {}
func (Probe) input()    {}
func (Joining) output() {}
