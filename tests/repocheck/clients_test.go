package repocheck

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestTheGoClientNeedsOnlyTheModuleOfProtobuf(t *testing.T) {
	const otherModules = "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}"
	out, err := command(t, "go", "list", "-deps", "-f", otherModules, "./rpc/client").Output()
	if err != nil {
		t.Fatal(err)
	}
	modules := slices.Compact(slices.Sorted(strings.FieldsSeq(string(out))))
	if want := []string{"google.golang.org/protobuf"}; !slices.Equal(modules, want) {
		t.Errorf("it needs %v, want %v", modules, want)
	}
}

// revisionChecks are the files in which the client libraries compare the sidecar's revision.
var revisionChecks = []string{
	"rpc/client/hello.go", "clients/python/src/starlingmesh/_session.py", "clients/node/src/session.ts",
}

// A sidecar ignores the options of later revisions, so a library without such a check would report a false success.
func TestEachLibraryChecksEachRevisionAboveTheCommonMinimum(t *testing.T) {
	present := revisionIn(t, "rpc/config.go", `const Revision = (\d+)`)
	const minimum = `(?i)revision_?min = (\d+)`
	common := revisionIn(t, revisionChecks[0], minimum)
	if common > present {
		t.Errorf("the libraries need revision %d, but the sidecar has %d", common, present)
	}
	for _, file := range revisionChecks {
		if own := revisionIn(t, file, minimum); own != common {
			t.Errorf("%s has the minimum %d, but %s has %d", file, own, revisionChecks[0], common)
		}
		for later := common + 1; later <= present; later++ {
			check := regexp.MustCompile(fmt.Sprintf(`(?i)revision(\(\))? < %d\b`, later))
			if !check.MatchString(read(t, file)) {
				t.Errorf("%s must refuse the options of revision %d with SIDECAR_TOO_OLD", file, later)
			}
		}
	}
}

// revisionIn returns the number that the group of a pattern matches in a file.
func revisionIn(t *testing.T, file, pattern string) int {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(read(t, file))
	if found == nil {
		t.Fatalf("%s has no %s", file, pattern)
	}
	revision, err := strconv.Atoi(found[1])
	if err != nil {
		t.Fatal(err)
	}
	return revision
}
