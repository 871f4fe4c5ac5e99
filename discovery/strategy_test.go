package discovery

import (
	"errors"
	"testing"
	"time"
)

// A result that equals the previous one is only counted, so a field that the comparison ignores would never change.
func TestResultsThatDifferInAnyFieldAreNotEqual(t *testing.T) {
	labels := map[string]string{"a": "b"}
	results := map[string]Complete{
		"a skipped entry": {Candidates: []Candidate{{}}, Hosts: []HostEntry{{}}, Skipped: []Skipped{{}}},
	}
	for field, c := range map[string]Candidate{
		"Key": {Key: "k"}, "Addrs": {Addrs: []string{"a"}}, "Host": {Host: "h"}, "Ready": {Ready: Yes},
		"Serving": {Serving: Yes}, "Terminating": {Terminating: Yes}, "Labels": {Labels: labels},
		"PodLabels": {PodLabels: labels}, "Expires": {Expires: time.Unix(1, 0)},
	} {
		results["a candidate's "+field] = Complete{Candidates: []Candidate{c}, Hosts: []HostEntry{{}}}
	}
	for field, h := range map[string]HostEntry{
		"Name": {Name: "n"}, "Keys": {Keys: []string{"k"}}, "Labels": {Labels: labels}, "Addressless": {Addressless: true},
	} {
		results["an entry's "+field] = Complete{Candidates: []Candidate{{}}, Hosts: []HostEntry{h}}
	}
	plain := Complete{Candidates: []Candidate{{}}, Hosts: []HostEntry{{}}}

	for difference, other := range results {
		if plain.equal(other) {
			t.Errorf("the comparison ignores %s", difference)
		}
	}
}

func TestTheSameListIsAppliedAgainIfANameInItHasFailed(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a")

	if f.r.repeat(f.now, 0, Complete{Candidates: peers("a"), LookupErr: errors.New("SERVFAIL")}) {
		t.Error("the result was only counted, so its failure is lost")
	}
}

func TestEvenAVeryLongListIsAppliedAgainAfterAMinute(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	list := Complete{Candidates: make([]Candidate, 2*repeatForMax/repeatForEach)}
	f.r.observe(f.now, 0, list)

	if !f.r.repeat(f.now.Add(59*time.Second), 0, list) || f.r.repeat(f.now.Add(time.Minute), 0, list) {
		t.Error("want the same result to be only counted for exactly one minute")
	}
}

func TestAConditionIsReadAsItWasWritten(t *testing.T) {
	for _, want := range []Tri{Unknown, Yes, No} {
		var got Tri
		if err := got.UnmarshalText([]byte(want.String())); err != nil || got != want {
			t.Errorf("%v is read as %v, %v", want, got, err)
		}
	}
	if new(Tri).UnmarshalText([]byte("true")) == nil {
		t.Error("an unknown word is accepted")
	}
}

func TestAValidationHasOnlyTheChecksThatFail(t *testing.T) {
	var v Validation
	v.Check(true, "right")
	v.Check(false, "wrong %d", 1)

	if err := v.Err(); err == nil || err.Error() != "wrong 1" {
		t.Errorf("got %v, want wrong 1", err)
	}
}

func TestASuspiciousResultIsAppliedEachTimeBecauseItNeedsConfirmations(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.up("a b c d")
	f.complete(0, "a b c d")
	f.complete(0, "a")

	if f.r.repeat(f.now, 0, Complete{Candidates: peers("a")}) {
		t.Error("the result was only counted")
	}
}
