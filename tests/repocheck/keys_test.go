package repocheck

import (
	"regexp"
	"strings"
	"testing"
)

// TestMessagesAndPagesNameKeysThatExist checks each configuration key that a message or a page names, such as api.calls_max,
// against the generated configuration reference.
func TestMessagesAndPagesNameKeysThatExist(t *testing.T) {
	const reference = "docs/reference/configuration.md"
	known, section := map[string]bool{}, ""
	for line := range strings.Lines(read(t, reference)) {
		if name, ok := strings.CutPrefix(line, "## "); ok {
			section = strings.TrimSpace(name)
		} else if m := regexp.MustCompile("^\\* `([a-z_]+)`").FindStringSubmatch(line); m != nil {
			known[section+"."+m[1]] = true
		}
	}
	if !known["api.socket"] {
		t.Fatalf("%s has no key api.socket: does this test still read its form?", reference)
	}
	key := regexp.MustCompile(`(?:^|[\s(\x60"])((?:api|discovery|security|bootstrap|tuning|overlay|detection|limits)\.[a-z_]+)\b`)
	texts := map[string]string{"a string literal": listMessages(sources(t))}
	walkWithout(t, isForeign, func(file string, text []byte) {
		isOfChart := strings.HasPrefix(file, "charts/") || file == "docs/reference/chart.md" // it has values of its own
		if strings.HasSuffix(file, ".md") && !isOfChart {
			texts[file] = string(text)
		}
	})
	for file, text := range texts {
		for _, m := range key.FindAllStringSubmatch(text, -1) {
			if !known[m[1]] && !strings.HasSuffix(m[1], ".md") && !strings.HasSuffix(m[1], ".sock") {
				t.Errorf("%s names the configuration key %s, which does not exist", file, m[1])
			}
		}
	}
}

// A new machine needs only these two commands, see .ci/run.
func TestTheReadmeHasTheCommandsForANewMachine(t *testing.T) {
	for _, command := range []string{"\nmake demo ", "\nmake test "} {
		if !strings.Contains(read(t, "README.md"), command) {
			t.Errorf("README.md has no line that begins with %q", strings.TrimSpace(command))
		}
	}
}

func TestTheReadmeIsShort(t *testing.T) {
	readme := read(t, "README.md")
	notProse := regexp.MustCompile("(?ms)^```.*?^```|<!--.*?-->|^\\|.*?$")
	if words := len(strings.Fields(notProse.ReplaceAllString(readme, ""))); words > 900 {
		t.Errorf("README.md has %d words of prose, want at most 900", words)
	}
}

func TestTheFirstProgramFitsOnAScreen(t *testing.T) {
	const linesMax, columnsMax = 55, 88
	program := strings.ReplaceAll(read(t, "examples/hello/main.go"), "\t", "    ")
	if lines := strings.Count(program, "\n"); lines > linesMax {
		t.Errorf("hello has %d lines, want at most %d", lines, linesMax)
	}
	for line := range strings.SplitSeq(program, "\n") {
		if len(line) > columnsMax {
			t.Errorf("this line of hello scrolls in the README, want at most %d columns:\n%s", columnsMax, line)
		}
	}
}
