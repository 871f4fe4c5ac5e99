package instances

import (
	"net"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// A listed host name is one instance, even if it does not lead to its member: Debian maps a machine's own name to
// 127.0.1.1, DNS follows a move late, and the name of a stopped container has no address. So an entry that matches no
// member by address is matched by name.

// Host is an entry of a complete list whose host is a name.
type Host struct {
	Name string   // "host:port", in lower case
	Keys []string // of its records: addresses, or for an SRV target its Name
	// Unresolved stands in for the records of a name that has never had an address, and is nil otherwise. It is Listed if
	// calls expect the instance nevertheless.
	Unresolved *Record
	// IsAddressless means that the unresolved name may have lost its address. Its member then does not count as listed.
	IsAddressless bool
}

// isOneInstance reports whether the name has at most one address of each IP version.
func (h *Host) isOneInstance() bool {
	return len(h.Keys) < 2 || (len(h.Keys) == 2 && isIPv6(h.Keys[0]) != isIPv6(h.Keys[1]))
}

// isResolvedTarget reports whether the entry is an SRV target with an address.
func (h *Host) isResolvedTarget() bool { return slices.Contains(h.Keys, h.Name) }

// hostPort is a host in lower case and without a final dot, and a port.
type hostPort struct{ host, port string }

func splitHost(addr string) hostPort {
	host, port, _ := net.SplitHostPort(addr) // an invalid address matches nothing
	return hostPort{foldHost(host), port}
}

func foldHost(host string) string { return strings.ToLower(strings.TrimSuffix(host, ".")) }

// short returns the first label with the port.
func (h hostPort) short() hostPort {
	label, _, _ := strings.Cut(h.host, ".")
	return hostPort{label, h.port}
}

// hostMatcher gives entries to the members that have none.
type hostMatcher struct {
	table    *Table
	owners   map[string]*Instance // the members by Record.Key
	hasEntry map[*Instance]bool
	open     []*Host
}

// matchHosts fills byHost and hostAddrs. byAddr must have only members.
func (t *Table) matchHosts(byAddr map[string]*Instance) {
	if len(t.List.Hosts) == 0 {
		return
	}
	t.byHost = map[string]*Instance{}
	t.hostAddrs = map[string]bool{}
	m := hostMatcher{table: t, owners: map[string]*Instance{}, hasEntry: map[*Instance]bool{}}
	for n := range t.List.Records {
		r := &t.List.Records[n]
		if i := t.find(r, byAddr); i != nil && r.Listed {
			m.owners[r.Key] = i
			m.hasEntry[i] = true
		}
	}
	for n := range t.List.Hosts {
		if h := &t.List.Hosts[n]; h.isOneInstance() && !m.isOwned(h) {
			m.open = append(m.open, h)
		}
	}
	if len(m.open) == 0 {
		return
	}
	advertised, named, labeled := m.index()
	shared := sharedLabels(t.List.Hosts)
	m.assign(func(h hostPort) *Instance { return advertised[h] })
	m.assign(func(h hostPort) *Instance { return named[h] })
	m.assign(func(h hostPort) *Instance {
		if shared[h.short().host] {
			return nil
		}
		return labeled[h.short()]
	})
}

func (m *hostMatcher) isOwned(h *Host) bool {
	return slices.ContainsFunc(h.Keys, func(key string) bool { return m.owners[key] != nil })
}

// index returns the members without an entry by advertised address, by name, and by the first label of the name. An
// ambiguous name or label has nil.
func (m *hostMatcher) index() (advertised, named, labeled map[hostPort]*Instance) {
	advertised = map[hostPort]*Instance{}
	named = map[hostPort]*Instance{}
	labeled = map[hostPort]*Instance{}
	add := func(index map[hostPort]*Instance, key hostPort, i *Instance) {
		if other, exists := index[key]; exists && other != i {
			i = nil
		}
		index[key] = i
	}
	for _, member := range m.table.members {
		i := m.table.byName[member.Entry.Name]
		if i.Member != member || m.hasEntry[i] {
			continue
		}
		for _, addr := range member.Entry.Addrs {
			at := splitHost(addr)
			if other := advertised[at]; other == nil || protocol.CompareClaims(member, other.Member) > 0 {
				advertised[at] = i
			}
			name := hostPort{foldHost(i.Name), at.port}
			add(named, name, i)
			add(labeled, name.short(), i)
		}
	}
	return advertised, named, labeled
}

// sharedLabels returns the first labels that several hosts have.
func sharedLabels(hosts []Host) map[string]bool {
	last := map[string]string{}
	shared := map[string]bool{}
	for _, h := range hosts {
		at := splitHost(h.Name)
		label := at.short().host
		if other, exists := last[label]; exists && other != at.host {
			shared[label] = true
		}
		last[label] = at.host
	}
	return shared
}

// assign gives each open entry to the member that a rule finds.
func (m *hostMatcher) assign(find func(hostPort) *Instance) {
	for _, h := range m.open {
		i := find(splitHost(h.Name))
		if i == nil || m.hasEntry[i] || m.table.byHost[h.Name] != nil || m.isOwned(h) { // an alias has the same keys
			continue
		}
		if h.isResolvedTarget() && i.Member.Entry.ID != m.table.Roster.Self {
			continue // at another address, it is usually the member's successor, as in a StatefulSet
		}
		m.hasEntry[i] = true
		m.table.byHost[h.Name] = i
		for _, key := range h.Keys {
			m.owners[key] = i
			m.table.byHost[key] = i
		}
		if h.IsAddressless {
			continue
		}
		for _, addr := range i.Member.Entry.Addrs {
			m.table.hostAddrs[addr] = true
		}
	}
}

// addHosts adds the entries without an address, after the records.
func (t *Table) addHosts(byAddr map[string]*Instance) {
	self := t.guessOwnHost()
	for n := range t.List.Hosts {
		h := &t.List.Hosts[n]
		i := t.byHost[h.Name]
		switch r := h.Unresolved; {
		case r == nil:
			i = t.instanceAt(h.Keys)
		case t.isStillCalled(h):
		case h == self: // the guess fails no call, but it can hide an instance, so calls name the entry
			unexpected := *r
			unexpected.Listed = false
			t.unresolved = append(t.unresolved, &Instance{Name: h.Name, Record: &unexpected})
		case r.Listed:
			if i == nil {
				i = t.addStranger(r, byAddr)
			}
			i.Record = r
		case i == nil, i.Member.Status == protocol.StatusLeft: // noteAbsent finds a member that is down
			t.unresolved = append(t.unresolved, &Instance{Name: h.Name, Record: r})
		}
		if i != nil {
			t.byKey[h.Name] = i // a call or a recovery can have known the instance before its name had an address
		}
	}
}

// isStillCalled reports whether an SRV target has lost its address, but its last record leads to an instance that gets
// a result. Discovery keeps that record while the member lives, or until a suspicious list is confirmed.
func (t *Table) isStillCalled(h *Host) bool {
	i := t.byKey[h.Name]
	if i == nil || i.Record.Key != h.Name { // another target can have got the address
		return false
	}
	isLiving := i.Member != nil && i.Member.TakesPart()
	return isLiving || i.IsListed()
}

// instanceAt returns the instance of some records, a member if possible, or nil.
func (t *Table) instanceAt(keys []string) (found *Instance) {
	for _, key := range keys {
		if i := t.byKey[key]; i != nil && (found == nil || found.Member == nil) {
			found = i
		}
	}
	return found
}

// guessOwnHost returns an entry without an address and without a member if the list seems to lack this node, or nil.
func (t *Table) guessOwnHost() (guess *Host) {
	self := t.Roster.Get(t.Roster.Self)
	if self == nil || t.byName[self.Entry.Name].IsListed() || t.OwnHost() != "" {
		return nil
	}
	for n := range t.List.Hosts {
		h := &t.List.Hosts[n]
		if h.Unresolved == nil || t.byHost[h.Name] != nil {
			continue
		}
		hasPort := func(addr string) bool { return splitHost(addr).port == splitHost(h.Name).port }
		if slices.ContainsFunc(self.Entry.Addrs, hasPort) {
			return h
		}
		guess = h
	}
	return guess
}

// OwnHost returns the entry that matches this node by name, or an empty string.
func (t *Table) OwnHost() string {
	for _, h := range t.List.Hosts {
		if i := t.byHost[h.Name]; i != nil && i.Member.Entry.ID == t.Roster.Self {
			return h.Name
		}
	}
	return ""
}

// MatchedByName returns the member that has the record with a key only because of its host name, or nil.
func (t *Table) MatchedByName(key string) *Instance { return t.byHost[key] }

// ListsByName reports whether an entry matches the member with these advertised addresses by name.
func (t *Table) ListsByName(addrs []string) bool {
	return slices.ContainsFunc(addrs, func(addr string) bool { return t.hostAddrs[addr] })
}

// OfHost returns the instance of an entry with a host name, or nil.
func (t *Table) OfHost(name string) *Instance {
	if t.List.host(name) == nil {
		return nil
	}
	return t.byKey[name]
}

// IsAddressless reports whether the list has an entry with this name and with Host.IsAddressless.
func (l *List) IsAddressless(name string) bool {
	h := l.host(name)
	return h != nil && h.IsAddressless
}

// host returns the entry with a name, or nil.
func (l *List) host(name string) *Host {
	compare := func(h Host, name string) int { return strings.Compare(h.Name, name) }
	if at, exists := slices.BinarySearchFunc(l.Hosts, name, compare); exists {
		return &l.Hosts[at]
	}
	return nil
}
