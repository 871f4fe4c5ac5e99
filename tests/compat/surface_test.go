package compat

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A surface is the part of one version that programs can depend on.
type surface struct {
	// Offers describes each name. A later version must have the name, with the same description.
	Offers map[string]string
	// Demands lists what a name requires of a program, such as arguments or the methods of an interface. A later version must
	// not require more.
	Demands map[string][]string
}

func newSurface() surface {
	return surface{Offers: map[string]string{}, Demands: map[string][]string{}}
}

// breaks returns, sorted, what a program that was written against was would miss in now.
func breaks(was, now surface) []string {
	var found []string
	for name, want := range was.Offers {
		got, ok := now.Offers[name]
		if !ok {
			found = append(found, name+" is missing")
		} else if got != want {
			found = append(found, fmt.Sprintf("%s changed from %s to %s", name, want, got))
		}
		for _, demand := range now.Demands[name] {
			if !slices.Contains(was.Demands[name], demand) {
				found = append(found, name+" now requires "+demand)
			}
		}
	}
	slices.Sort(found)
	return found
}

// kept returns the breaks as an error. The release is known to have at least atLeast names, so that a reader that finds
// nothing cannot pass.
func kept(was, now surface, atLeast int) error {
	if len(was.Offers) < atLeast {
		return fmt.Errorf("the check found only %d names in the release, want at least %d", len(was.Offers), atLeast)
	}
	if found := breaks(was, now); len(found) > 0 {
		return errors.New("this breaks programs of the release:\n" + strings.Join(found, "\n"))
	}
	return nil
}

// compare reads one surface of both versions, and fails if the working tree breaks it.
func compare(t *testing.T, atLeast int, read func(*testing.T, version) surface) {
	t.Helper()
	was := read(t, old)
	check(t, kept(was, read(t, current), atLeast))
	t.Logf("%d names are kept", len(was.Offers))
}

// A plant is one edit of a sample. want is a part of the report, or empty for an edit that breaks nothing.
type plant struct{ from, to, want string }

// tryPlants checks that report finds each break and accepts each addition.
func tryPlants(t *testing.T, sample string, report func(t *testing.T, was, now string) []string, plants []plant) {
	t.Helper()
	for _, p := range plants {
		if !strings.Contains(sample, p.from) {
			t.Fatalf("the sample lacks %q", p.from)
		}
		got := strings.Join(report(t, sample, strings.ReplaceAll(sample, p.from, p.to)), "\n")
		if (got == "") != (p.want == "") || !strings.Contains(got, p.want) {
			t.Errorf("after replacing %q by %q: got the report %q, want %q", p.from, p.to, got, p.want)
		}
	}
}

// by makes a report for tryPlants from the reader of a surface.
func by(read func(*testing.T, string) surface) func(*testing.T, string, string) []string {
	return func(t *testing.T, was, now string) []string { return breaks(read(t, was), read(t, now)) }
}

func TestAnEmptySurfaceDoesNotPass(t *testing.T) {
	if kept(newSurface(), newSurface(), 1) == nil {
		t.Error("two empty surfaces were accepted")
	}
}
