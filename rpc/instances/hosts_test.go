package instances

import (
	"slices"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// listOfHosts parses entries such as "a:1=10.0.0.1:1,10.0.0.2:1". The default port is 7827.
func listOfHosts(text string, required bool) *List {
	withPort := func(s string) string {
		if strings.Contains(s, ":") {
			return s
		}
		return s + ":7827"
	}
	l := &List{}
	for entry := range strings.FieldsSeq(text) {
		name, addrs, isResolved := strings.Cut(entry, "=")
		h := Host{Name: withPort(name)}
		if !isResolved {
			h.Unresolved = &Record{Key: h.Name, Addrs: []string{h.Name}, Listed: required, IsUnresolved: true}
		}
		for _, a := range strings.FieldsFunc(addrs, func(r rune) bool { return r == ',' }) {
			key := withPort(a)
			h.Keys = append(h.Keys, key)
			if !slices.ContainsFunc(l.Records, func(r Record) bool { return r.Key == key }) {
				l.Records = append(l.Records, Record{Key: key, Addrs: []string{key}, Listed: true})
			}
		}
		l.Hosts = append(l.Hosts, h)
	}
	return l
}

func tableOfHosts(l *List, others ...*protocol.Member) *Table {
	self := alive(1, "a")
	return Compare(now, &protocol.Roster{Self: self.Entry.ID, Members: append(members{self}, others...)}, l, NoRoll)
}

func TestAListedHostNameIsOneInstance(t *testing.T) {
	const a = "a=10.0.0.1 "
	at := func(m *protocol.Member, addr string) *protocol.Member {
		m.Entry.Addrs = []string{addr}
		return m
	}
	crashed := func(n int, name string) *protocol.Member { return member(n, name, protocol.StatusDown) }
	b := members{alive(2, "b")}
	for name, c := range map[string]struct {
		others     members
		list, want string // missing instances have a !
	}{
		"own name on loopback":     {b, "a=127.0.1.1 b=10.0.0.2", "a b"},
		"moved":                    {b, a + "b=10.0.0.9", "a b"},
		"moved, two IP versions":   {b, a + "b=10.0.0.9,[fd00::9]:7827", "a b"},
		"moved and crashed":        {members{crashed(2, "B")}, a + "b=10.0.0.9", "B! a"},
		"advertised and crashed":   {members{at(crashed(2, "x"), "B.:7827")}, a + "b=10.0.0.2", "a x!"},
		"two ports on one host":    {nil, "a.x:1=127.0.1.1:1 a.x=127.0.1.1", "127.0.1.1:1! a"},
		"qualified entry":          {b, a + "b.example=10.0.0.9", "a b"},
		"qualified member":         {members{alive(2, "b.example")}, a + "b=10.0.0.9", "a b.example"},
		"hosts share a label":      {b, a + "b.east=10.0.0.8 b.west=10.0.0.9", "10.0.0.8:7827! 10.0.0.9:7827! a b"},
		"members share a label":    {members{alive(2, "b.x"), alive(3, "b.y")}, a + "b", "a b.x b.y b:7827!"},
		"aliases of one address":   {b, a + "alias=10.0.0.9 b=10.0.0.9", "a b"},
		"no second entry":          {b, a + "alias=10.0.0.2 b=10.0.0.9", "10.0.0.9:7827! a b"},
		"no second entry by name":  {members{at(alive(2, "b"), "c:7827")}, a + "b c", "a b b:7827!"},
		"grown to two addresses":   {b, a + "b=10.0.0.8,10.0.0.9", "10.0.0.8:7827! 10.0.0.9:7827! a b"},
		"the address comes first":  {members{crashed(2, "b"), alive(3, "c")}, a + "b=10.0.0.3", "a c"},
		"reused address":           {members{crashed(2, "b"), at(alive(3, "c"), addr(2))}, a + "b c=10.0.0.2", "a b! c"},
		"unresolved":               {nil, a + "b", "a b:7827!"},
		"unresolved member":        {b, "a b", "a b"},
		"unresolved, and this one": {nil, "a b", "a b:7827!"},
		"one may be this node":     {nil, "x:1 y z", "a x:1! z:7827!"},
	} {
		var got []string
		for _, i := range tableOfHosts(listOfHosts(c.list, true), c.others...).Select(now, &Selector{}) {
			got = append(got, i.Name+map[bool]string{true: "!"}[i.IsMissing(now)])
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}

func TestAnUnresolvedNameThatIsNotRequiredIsLeftOut(t *testing.T) {
	table := tableOfHosts(listOfHosts("a b c d e", false),
		alive(2, "b"), member(3, "c", protocol.StatusDown), member(4, "d", protocol.StatusLeft))
	got := new(LeftOutCache).Of(now, table, &Selector{})
	if strings.Join(got.Names(), " ") != "c d:7827 e:7827" || len(table.Select(now, &Selector{})) != 2 {
		t.Errorf("left out %v, and selected %v", got, table.Select(now, &Selector{}))
	}
}

func TestACallerOutsideTheListLeavesOutTheEntryThatMayBeItsOwn(t *testing.T) {
	for _, isRequired := range []bool{false, true} {
		table := tableOfHosts(listOfHosts("b=10.0.0.2 c", isRequired), alive(2, "b"))
		got := new(LeftOutCache).Of(now, table, &Selector{})
		if strings.Join(got.Names(), " ") != "c:7827" || len(table.Select(now, &Selector{})) != 2 {
			t.Errorf("required %v: left out %v, and selected %v", isRequired, got, table.Select(now, &Selector{}))
		}
	}
}

func TestACallFollowsANameThatGetsAnAddress(t *testing.T) {
	awaited := tableOfHosts(listOfHosts("a b", true)).Named("b:7827")
	resolved := listOfHosts("a b=10.0.0.2", true)
	if i := tableOfHosts(resolved).Current(awaited); !i.IsListed() {
		t.Errorf("the instance counts as removed: %+v", i.Record)
	}
	joined := tableOfHosts(resolved, alive(2, "x"))
	if i := joined.Current(awaited); i.Name != "x" || joined.OfHost(awaited.Name) != i {
		t.Errorf("got %+v", i)
	}
}

func TestWhichMemberGetsAnEntryByName(t *testing.T) {
	const host = "b.x:7827"
	owner := func(list string, others ...*protocol.Member) string {
		if i := tableOfHosts(listOfHosts(list, true), others...).MatchedByName(host); i != nil {
			return i.Name
		}
		return "none"
	}
	b := alive(2, "b")

	expect(t, "the whole name", owner("b.x b.y", alive(2, "b.x")), "b.x")
	expect(t, "the name has three addresses", owner("b.x=10.0.0.8,[fd00::9]:7827,10.0.0.9", b), "none")
	expect(t, "the member has two", owner("b.x", advertising(alive(2, "b"), addr(2), addr(3))), "b")
	expect(t, "a namesake has an entry", owner("b.x c=10.0.0.3", b, alive(3, "b.y")), "b")
	expect(t, "an earlier process advertised it", owner("b.x", advertising(dead(2, "c"), host), alive(3, "c")), "none")
	expect(t, "two advertise it", owner("b.x", advertising(dead(2, "c"), host), advertising(alive(3, "d"), host)), "d")
	expect(t, "an address comes before a name", owner("b.x", b, advertising(alive(3, "c"), host)), "c")
	expect(t, "its alias is taken", owner("b.x=10.0.0.9 c=10.0.0.9", b, alive(3, "c")), "none")
}

// listOfTarget returns a list with one SRV target, whose last address has a number.
func listOfTarget(name string, n int) *List {
	r := Record{Key: name, Addrs: []string{addr(n)}, Listed: true}
	return &List{Records: records{r}, Hosts: []Host{{Name: name, Keys: []string{name}}}}
}

func TestAnSRVTargetAtAnotherAddressIsASuccessorUnlessItNamesThisNode(t *testing.T) {
	expect(t, "another node", namesOf(tableOfHosts(listOfTarget("b:7827", 9), dead(2, "b")).all), addr(9)+"! a b")
	expect(t, "this node", namesOf(tableOfHosts(listOfTarget("a:7827", 9)).all), "a")
}

func TestAnSRVTargetWithoutAnAddressIsLeftOutUnlessItStillGetsAResult(t *testing.T) {
	const target = "b:7827"
	leftOut := func(isListed bool, other Record, processes ...*protocol.Member) int {
		l := listOfTarget(target, 2)
		l.Records[0].Listed = isListed
		l.Records = append(l.Records, address(1), other)
		l.Hosts[0] = Host{Name: target, IsAddressless: true, Unresolved: &Record{Key: target, Addrs: []string{target}}}
		return len(new(LeftOutCache).Of(now, tableOfHosts(l, processes...), &Selector{}).Addressless)
	}

	expect(t, "its member lives", leftOut(false, address(3), alive(2, "x")), 0)
	expect(t, "its last record still counts", leftOut(true, address(3)), 0)
	expect(t, "its member is down", leftOut(false, address(3), dead(2, "x")), 1)
	expect(t, "another target has its address", leftOut(false, address(2), alive(2, "x")), 1)
}

func TestANameListsItsMemberUnlessItHasLostItsAddress(t *testing.T) {
	for _, isAddressless := range []bool{false, true} {
		l := listOfHosts("b", false)
		l.Hosts[0].IsAddressless = isAddressless

		expect(t, "addressless", l.IsAddressless("b:7827"), isAddressless)
		expect(t, "listed", tableOfHosts(l, alive(2, "b")).ListsByName([]string{addr(2)}), !isAddressless)
	}
}

func TestANameWithSeveralAddressesStandsForAMemberIfPossible(t *testing.T) {
	table := tableOfHosts(listOfHosts("pool=10.0.0.8,10.0.0.2,10.0.0.9", true), alive(2, "b"))

	expect(t, "the name", table.OfHost("pool:7827").Name, "b")
	expect(t, "an address is no name", table.OfHost(addr(2)), nil)
}

func TestTheOwnEntryIsGuessedAmongThoseWithoutAMemberEvenAtAnotherPort(t *testing.T) {
	table := tableOfHosts(listOfHosts("b c:1", true), alive(2, "b"), dead(3, "d"))

	expect(t, "left out", strings.Join(table.LeftOut(now, &Selector{}).Names(), " "), "c:1 d")
}

// No member has an address of IPv6, so the second one is no instance.
func TestANameStandsForItsInstanceAlthoughItsLastAddressIsUnusable(t *testing.T) {
	table := tableOfHosts(listOfHosts("b=10.0.0.2,[fd00::2]:7827", true))

	expect(t, "the name", table.OfHost("b:7827"), table.Named(addr(2)))
}

func TestATargetThatHasLostItsAddressStillLeadsToItsLivingMember(t *testing.T) {
	const target = "b:7827"
	l := listOfTarget(target, 2)
	l.Hosts[0] = Host{Name: target, IsAddressless: true, Unresolved: &Record{Key: target, Addrs: []string{target}}}
	table := tableOfHosts(l, alive(2, "x"))

	expect(t, "the target", table.OfHost(target), table.Named("x"))
}
