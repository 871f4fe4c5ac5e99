package discovery

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

func TestAnInvalidAddressIsExplained(t *testing.T) {
	for in, want := range map[string]string{
		"10.0.0.1": "must be host:port", ":1": "host name is empty", "a{b:1": `contain "{"`, "a=b:1": `contain "="`,
	} {
		if _, err := ParseAddr(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", in, err, want)
		}
	}
}

func TestOnlyAnAddressWithoutAPortGetsOne(t *testing.T) {
	for in, want := range map[string]string{
		"10.0.0.1": "10.0.0.1:7", "fd00::1": "[fd00::1]:7", "[fd00::1]": "[fd00::1]:7", "db": "db:7",
		"db:1": "db:1", "[db]": "[db]", "": "",
	} {
		if got := WithPort(in, 7); got != want {
			t.Errorf("%q becomes %q, want %q", in, got, want)
		}
	}
}

func TestACandidateThatCannotBeUsedIsRejectedWithItsFirstFault(t *testing.T) {
	valid := []string{addr("a")}
	for _, c := range []struct {
		Candidate

		want string
	}{
		{Candidate{Addrs: valid}, "key is empty"},
		{Candidate{Key: strings.Repeat("k", keyMax+1), Addrs: valid}, "longer than 512 bytes"},
		{Candidate{Key: "k"}, "has no address"},
		{Candidate{Key: "k", Addrs: []string{"first", "second"}}, `"first"`},
	} {
		if _, err := c.normalize(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func TestACandidateKeepsOnlyItsFirstAddresses(t *testing.T) {
	c := Candidate{Key: "k"}
	for n := range addrsMax + 1 {
		c.Addrs = append(c.Addrs, fmt.Sprint("10.0.0.1:", n+1))
	}

	if got, err := c.normalize(); err != nil || len(got.Addrs) != addrsMax {
		t.Errorf("got %v, %v, want %d addresses", got.Addrs, err, addrsMax)
	}
}

func TestACandidateWithTooManyLabelsKeepsOnlyItsZone(t *testing.T) {
	labels := map[string]string{}
	want := func(kept map[string]string) {
		t.Helper()
		got, err := Candidate{Key: "k", Addrs: []string{addr("a")}, Labels: maps.Clone(labels)}.normalize()
		if err != nil || !maps.Equal(got.Labels, kept) {
			t.Errorf("of %d labels, it keeps %v, %v; want %v", len(labels), got.Labels, err, kept)
		}
	}
	for n := range labelsMax {
		labels[fmt.Sprint(n)] = "x"
	}
	want(labels)

	labels["one more"] = "x"
	want(nil)

	labels[LabelZone] = "west"
	want(map[string]string{LabelZone: "west"})
}
