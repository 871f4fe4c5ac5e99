package node

import "testing"

func TestABuildBetweenReleasesHasTheNextVersion(t *testing.T) {
	for built, want := range map[string]string{
		"(devel)":     "v" + nextVersion + "-dev",
		"v0.3.0":      "v0.3.0",
		"v0.4.0-rc.1": "v0.4.0-rc.1",
		"v0.3.1-0.20260102030405-0123456789ab+dirty": "v" + nextVersion + "-dev+01234567",
	} {
		if got := nameVersion(built); got != want {
			t.Errorf("%s has the name %s, want %s", built, got, want)
		}
	}
}
