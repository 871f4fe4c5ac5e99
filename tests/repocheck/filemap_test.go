package repocheck

import (
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"
)

func TestTheMapOfALargePackageNamesExactlyItsFiles(t *testing.T) {
	rows := regexp.MustCompile(`(?m)^//\t.*`)
	names := regexp.MustCompile(`[\w*]+\.go`)
	for _, dir := range []string{"rpc", "node"} {
		doc := path.Join(dir, "doc.go")
		table := strings.Join(rows.FindAllString(read(t, doc), -1), "\n")
		isNamed := map[string]bool{doc: true}
		for _, name := range names.FindAllString(table, -1) {
			for _, file := range filesLike(t, path.Join(dir, name)) {
				isNamed[file] = true
			}
		}

		for _, file := range filesLike(t, path.Join(dir, "*.go")) {
			if !isNamed[file] && !strings.HasSuffix(file, "_test.go") {
				t.Errorf("%s does not name %s", doc, file)
			}
		}
	}
}

func filesLike(t *testing.T, pattern string) []string {
	t.Helper()
	files, err := fs.Glob(repository, pattern)
	if len(files) == 0 {
		t.Errorf("no file matches %s (%v)", pattern, err)
	}
	return files
}
