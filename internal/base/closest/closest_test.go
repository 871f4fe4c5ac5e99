package closest

import "testing"

func TestMatch(t *testing.T) {
	names := []string{"overlay", "discovery", "log", "name"}
	for typed, want := range map[string]string{
		"overley":   "overlay",   // replaced
		"dicovery":  "discovery", //nolint:misspell // a letter is missing
		"discovrey": "discovery", // swapped
		"nmae":      "name",      //nolint:misspell // on purpose
		"zebra":     "",
		"":          "",
	} {
		if got := Match(typed, names); got != want {
			t.Errorf("%q: got %q, want %q", typed, got, want)
		}
	}
}
