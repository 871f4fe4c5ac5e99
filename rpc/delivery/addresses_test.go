package delivery

import (
	"fmt"
	"testing"
)

func TestASetThatIsFullOrMalformedHasAllAddresses(t *testing.T) {
	full := NoAddresses
	for n := range addressesMax {
		full = full.with(HashOf(fmt.Sprint(n)))
	}

	if full.IsAll() || full.with(HashOf("more")) != AllAddresses {
		t.Errorf("want a set of %d addresses, and all addresses with one more", addressesMax)
	}
	for _, set := range []AddressSet{"", AllAddresses, NoAddresses + "odd", full + "sixsix"} {
		if both, added := setOf("t").union(set); both != AllAddresses || added != AllAddresses {
			t.Errorf("%q gives %q and adds %q, want all addresses", set, both, added)
		}
		if _, added := set.union(AllAddresses); added != NoAddresses {
			t.Errorf("%q has all addresses, but %q is added", set, added)
		}
	}
}

// Nodes of other releases compare these hashes with their own.
func TestTheHashOfAnAddressNeverChanges(t *testing.T) {
	const want = "5d9250be8b5e"

	if got := fmt.Sprintf("%x", HashOf("orders")); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
