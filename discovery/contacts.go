package discovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/rendezvous"
)

// recentlyDialed is how long a contact stays behind the others after a connection to it.
const recentlyDialed = time.Minute

// Contact is a node to connect to.
type Contact struct {
	Key   string   `json:"key"`   // of the candidate
	Addrs []string `json:"addrs"` // "host:port", the preferred one first
	Host  string   `json:"host,omitempty"`
	Zone  string   `json:"zone,omitempty"`
	// Node is the ID of the node that probably responds. It is empty if it is not known.
	Node string `json:"node,omitempty"`
	// Listed means that a source lists the node now. Otherwise the address was known before.
	Listed bool `json:"listed"`
	// Alive means that a live member advertises the address.
	Alive bool `json:"alive"`
	// NotBefore is the time before which a connection is useless, because the last one failed. The delay doubles from 1 s to 60 s.
	NotBefore time.Time `json:"not_before,omitzero"`
}

// Use is how a candidate is used.
type Use string

// The uses of a candidate.
const (
	UseContact     Use = "contact"     // it is a contact
	UseLater       Use = "later"       // it is a contact, but a connection failed recently
	UseLedBack     Use = "led-back"    // it is a contact, but the last connection led back to this node
	UseSelf        Use = "self"        // it is this node
	UseTerminating Use = "terminating" // the source reports that it is shutting down
	UseLeft        Use = "left"        // it has left the cluster
	UseDuplicate   Use = "duplicate"   // another candidate is the same node
	UseCrowded     Use = "crowded"     // the limit of contacts is reached
)

// decision is how a candidate is used, and why.
type decision struct {
	rec      *record
	use      Use
	sameAs   string // for a duplicate: key of the contact with the same node; empty: only the addresses are the same
	contacts int    // for a crowded candidate: number of contacts
}

// explain returns the reason for a decision.
func (r *registry) explain(d decision, now time.Time) string {
	rec := d.rec
	switch d.use {
	case UseSelf:
		return "this is the local node"
	case UseTerminating:
		return "the source reports that the node is shutting down"
	case UseLeft:
		return fmt.Sprintf("node %s left the cluster %v ago; it can be a contact again %v after it left, unless the source reports that it does not serve",
			rec.endedNode, now.Sub(rec.endedAt).Round(time.Second), leftFor)
	case UseLater:
		return fmt.Sprintf("connecting failed: %s; next attempt in %v", rec.dialErr, rec.notBefore.Sub(now).Round(time.Second))
	case UseLedBack:
		return ErrLedBack.Error() + "; the address is a virtual IP, or another address of this node"
	case UseDuplicate:
		if d.sameAs != "" {
			return "same node as " + d.sameAs
		}
		return "all of its addresses belong to other contacts"
	case UseCrowded:
		return fmt.Sprintf("there are already %d contacts", d.contacts)
	case UseContact:
		if !r.listed(rec) {
			return "no source lists it now; kept while a live member uses the address and for discovery.grace"
		}
		return "listed by a source"
	default:
		panic("discovery: unknown use")
	}
}

// contacts returns the contacts, the best first.
func (r *registry) contacts(now time.Time) []Contact {
	contacts, _ := r.choose(r.sorted, r.cfg.ContactsMax, now)
	return r.addFormer(contacts)
}

// choose compares some candidates. It returns at most limit contacts, and the decisions for the candidates that lose
// their place to another one.
//
// Each node has its own order, so that nodes which start together do not all connect to the same node. The order alternates between
// sources and zones, so that a wrong source or an unreachable zone does not fill the first places.
func (r *registry) choose(among []*record, limit int, now time.Time) (contacts []Contact, losers []decision) {
	order := make([]ranked, 0, len(among))
	groups := map[group]uint64{}
	for _, rec := range among {
		if use := r.useOf(rec, now); use == UseContact || use == UseLater || use == UseLedBack {
			order = append(order, r.rank(rec, groups, now))
		}
	}
	sortContacts(order)

	size := min(len(order), limit)
	contacts = slices.Grow(contacts, size)
	isUsed := make(map[string]bool, size) // by address
	byNode := make(map[string]int, size)  // index in contacts
	for _, o := range order {
		rec, node := o.rec, r.nodeOf(o.rec, now)
		addrs := slices.DeleteFunc(slices.Clone(rec.addrs()), func(a string) bool {
			return isUsed[a] || r.isSelfAddr(a, now)
		})
		at, sameNode := byNode[node]
		switch {
		case sameNode && len(contacts[at].Addrs)+len(addrs) <= addrsMax:
			c := &contacts[at]
			c.Addrs = append(c.Addrs, addrs...)
			c.Listed = c.Listed || r.listed(rec)
			losers = append(losers, decision{rec: rec, use: UseDuplicate, sameAs: c.Key})
		case len(addrs) == 0: // perhaps another node, but there is no other address to try
			losers = append(losers, decision{rec: rec, use: UseDuplicate})
		case len(contacts) >= limit:
			losers = append(losers, decision{rec: rec, use: UseCrowded, contacts: len(contacts)})
			continue
		default:
			if node != "" {
				byNode[node] = len(contacts)
			}
			contacts = append(contacts, r.contact(rec, addrs, node, now))
		}
		for _, a := range addrs {
			isUsed[a] = true
		}
	}
	return contacts, losers
}

// addFormer adds the addresses of live members whose candidate has moved to another address.
func (r *registry) addFormer(contacts []Contact) []Contact {
	var former []string
	for _, rec := range r.sorted {
		former = append(former, rec.former...)
	}
	slices.Sort(former)
	for _, a := range slices.Compact(former) {
		isShared := len(r.byAddr[a]) > 1 // only then can another contact have it
		isUsed := isShared && slices.ContainsFunc(contacts, func(c Contact) bool { return slices.Contains(c.Addrs, a) })
		if !isUsed && len(contacts) < r.cfg.ContactsMax {
			contacts = append(contacts, Contact{Key: a, Addrs: []string{a}, Alive: true})
		}
	}
	return contacts
}

func (r *registry) contact(rec *record, addrs []string, node string, now time.Time) Contact {
	c := rec.candidate()
	contact := Contact{
		Key: rec.key, Addrs: addrs, Host: c.Host, Zone: c.Labels[LabelZone], Node: node,
		Listed: r.listed(rec), Alive: r.alive(rec, now),
	}
	if rec.notBefore.After(now) {
		contact.NotBefore = rec.notBefore
	}
	return contact
}

// useOf returns the use of a candidate before it is compared with the others. A source can list several nodes under one key, so the
// end of one of them must not exclude another that is alive.
func (r *registry) useOf(rec *record, now time.Time) Use {
	switch alive := r.alive(rec, now); {
	case r.isSelf(rec, now) && !alive:
		return UseSelf
	case rec.candidate().Terminating == Yes:
		return UseTerminating
	case rec.ended == hasLeft && !alive && (now.Sub(rec.endedAt) < leftFor || rec.candidate().Serving == No) && !r.listedAgain(rec):
		return UseLeft
	case r.ledBack(rec, now) && !alive:
		return UseLedBack
	case rec.notBefore.After(now):
		return UseLater
	default:
		return UseContact
	}
}

// listedAgain reports whether a source has begun to list the candidate after the node left.
func (r *registry) listedAgain(rec *record) bool {
	return slices.ContainsFunc(rec.listings, func(l *listing) bool {
		return l.withdrawn.IsZero() && !r.sources[l.source].isCache && l.since.After(rec.endedAt)
	})
}

// ranked is a record with its place in the order.
type ranked struct {
	rec    *record
	tier   int    // 0: listed, 1: known from before, 2: a connection failed recently
	dialed bool   // recently
	group  uint64 // rank of its group
	turn   int    // place within the group
}

// group is a source and a zone. The order alternates between groups.
type group struct {
	source int
	zone   string
}

func (r *registry) rank(rec *record, groups map[group]uint64, now time.Time) ranked {
	o := ranked{rec: rec, dialed: !rec.dialedAt.IsZero() && now.Sub(rec.dialedAt) < recentlyDialed}
	g := group{len(r.sources) - 1, rec.candidate().Labels[LabelZone]}
	for _, l := range rec.listings {
		if l.withdrawn.IsZero() {
			g.source = l.source
			break
		}
	}
	if _, ok := groups[g]; !ok {
		groups[g] = rendezvous.Rank(r.cfg.Self, r.sources[g.source].name, g.zone)
	}
	o.group = groups[g]
	switch {
	case rec.notBefore.After(now):
		o.tier = 2
	case !r.listed(rec):
		o.tier = 1
	}
	return o
}

// sortContacts sorts by tier. Within a tier, it takes one contact of each group in turn.
func sortContacts(order []ranked) {
	slices.SortFunc(order, func(a, b ranked) int {
		if c := cmp.Or(compareTiers(a, b), cmp.Compare(a.group, b.group), cmp.Compare(a.rec.rank, b.rec.rank)); c != 0 {
			return c
		}
		return cmp.Compare(a.rec.key, b.rec.key)
	})
	for i := 1; i < len(order); i++ {
		if a, b := order[i-1], order[i]; compareTiers(a, b) == 0 && a.group == b.group {
			order[i].turn = a.turn + 1
		}
	}
	slices.SortFunc(order, func(a, b ranked) int {
		return cmp.Or(compareTiers(a, b), cmp.Compare(a.turn, b.turn), cmp.Compare(a.group, b.group))
	})
}

func compareTiers(a, b ranked) int {
	return cmp.Or(cmp.Compare(a.tier, b.tier), compareBool(a.dialed, b.dialed))
}

// compareBool compares like [cmp.Compare], with false before true.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	default:
		return 1
	}
}
