package compat

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestCommandsAndFlagsAreKept(t *testing.T) {
	begin(t)
	// The reference lists a command before its subcommands.
	commands := regexp.MustCompile(`(?m)^## starling (.+)$`).FindAllStringSubmatch(old.read(t, "docs/reference/cli.md"), -1)
	read := func(v version) surface {
		s := newSurface()
		helps := map[string]string{"": run(nil, v.binary, "--help").stdout}
		for _, m := range commands {
			path := strings.Fields(m[1])
			help := run(nil, v.binary, append(path, "--help")...)
			helps[m[1]] = help.stdout
			if help.code == 0 && help.stdout != helps[strings.Join(path[:len(path)-1], " ")] {
				s.addHelp(m[1], help.stdout)
			}
		}
		return s
	}
	was, now := read(old), read(current)
	// A flag that the help no longer shows may still be accepted.
	for name := range was.Offers {
		if _, shown := now.Offers[name]; !shown && strings.Contains(name, " -") {
			words := strings.Fields(name)
			probe := run(nil, current.binary, slices.Insert(words, len(words)-1, "--help")...)
			if probe.code == 0 {
				now.Offers[name] = "switch"
			} else if strings.Contains(probe.stderr, "needs a") {
				now.Offers[name] = "flag with a value"
			}
		}
	}
	check(t, kept(was, now, 250))
	t.Logf("%d names are kept", len(was.Offers))
}

var flagLine = regexp.MustCompile(`(?m)^ {2,6}(?:(-\w), )?(--[\w-]+)( \S+)?(?:  |$)`)

func (s surface) addHelp(command, help string) {
	s.Offers[command] = "command"
	_, flags, _ := strings.Cut(help, "Flags:\n")
	for _, m := range flagLine.FindAllStringSubmatch(flags, -1) {
		kind := "switch"
		if m[3] != "" {
			kind = "flag with a value"
		}
		for _, name := range m[1:3] {
			if name != "" {
				s.Offers[command+" "+name] = kind
			}
		}
	}
}

// script has commands for a single node that serves the method upper, with the exit code of each.
var script = []struct {
	command string
	code    int
}{
	{"version -o json", 0},
	{"status -o json", 0},
	{"members -o json", 0},
	{"await 1", 0},
	{"ping -o json", 0},
	{"top --once -o json", 0},
	{"events --count 1 -o json", 0},
	{"errors PAYLOAD_TOO_LARGE", 0},
	{"call a upper hi --timeout 1m -o json", 0},
	{"multicall upper hi --timeout 1m -o json", 0},
	{"cast a upper hi", 0},
	{"abcast upper hi --confirm handler --timeout 1m -o json", 0},
	{"state put flags mode on", 0},
	{"state add visits today 1 -o json", 0},
	{"state get flags mode -o json", 0},
	{"state list -o json", 0},
	{"state list flags -o json", 0},
	{"state conflicts -o json", 0},
	{"state leaders -o json", 0},
	{"state delete flags absent", 0},
	{"fault list -o json", 0},
	{"drain", 0},
	{"drain --undo", 0},
	{"state get flags absent", 1},
	{"members --no-such-flag", 2},
	{"config validate /dev/null", 2},
	{"call a absent -o json", 4},
	{"multicall absent -o json", 4},
	{"multicall upper --zone absent", 4},
	{"members --socket absent.sock", 5},
	{"check --expect 2 -o json", 6},
}

func TestJSONOutputAndExitCodesAreKept(t *testing.T) {
	begin(t)
	was, now := old.start(t, "a", nil), current.start(t, "a", nil)
	for _, s := range []*sidecar{was, now} {
		s.background(t, "handle", "upper", "--", "tr", "a-z", "A-Z")
		s.do(t, "await 1 --serving upper --timeout 1m")
	}
	mixed := *now
	mixed.binary = old.binary // the command of the release, with the new sidecar
	for _, step := range script {
		compareOutputs := func() error {
			want := was.run(step.command)
			if want.code != step.code {
				t.Errorf("%s: the release has the exit code %d, want %d: %s", step.command, want.code, step.code, want.stderr)
			}
			for _, s := range []*sidecar{now, &mixed} {
				got := s.run(step.command)
				if err := kept(readOutcome(want), readOutcome(got), 1); err != nil {
					return fmt.Errorf("%s: %w\n%s", got.command, err, got.stderr)
				}
			}
			return nil
		}
		eventually(t, compareOutputs) // some fields appear only after the first measurements of a node
	}

	other := current.start(t, "b", now.joining())
	other.do(t, "await 1 --serving upper --timeout 1m")
	if got := other.run("multicall upper hi --timeout 1m"); got.code != 3 {
		t.Errorf("a call that only one of two nodes serves has the exit code %d, want 3", got.code)
	}
}

func readOutcome(o outcome) surface {
	s := newSurface()
	s.Offers["exit code"] = fmt.Sprint(o.code)
	var output any
	if json.NewDecoder(strings.NewReader(o.stdout)).Decode(&output) == nil {
		s.addJSON("", output)
	}
	return s
}

// keywords matches the fields on whose value scripts branch.
var keywords = regexp.MustCompile(`\.(schema|kind|verdict|executed|stage|status|policy|change|code)$`)

// addJSON lists the path and type of each value, and the value itself for keywords.
func (s surface) addJSON(path string, value any) {
	switch value := value.(type) {
	case nil:
	case map[string]any:
		s.Offers[path+"{}"] = "object"
		for key, below := range value {
			if strings.HasSuffix(path, ".versions") { // its keys are data
				key = "VERSION"
			}
			s.addJSON(path+"."+key, below)
		}
	case []any:
		s.Offers[path] = "list"
		for _, below := range value {
			s.addJSON(path+"[]", below)
		}
	default:
		s.Offers[path] = fmt.Sprintf("%T", value)
		if keywords.MatchString(path) {
			s.Offers[fmt.Sprint(path, " = ", value)] = "value"
		}
	}
}

func TestBreaksOfFlagsAreFound(t *testing.T) {
	const sample = "Flags:\n  -o, --output format   output format\n      --undo            accept calls again\n"
	tryPlants(t, sample, by(func(_ *testing.T, help string) surface {
		s := newSurface()
		s.addHelp("drain", help)
		return s
	}), []plant{
		{"--undo", "--resume", "drain --undo is missing"},
		{"-o, ", "    ", "drain -o is missing"},
		{"--undo ", "--undo mode ", "drain --undo changed"},
		{"again\n", "\n      --wait duration   wait\n", ""},
	})
}

func TestBreaksOfOutputAreFound(t *testing.T) {
	const sample = `4 {"verdicts": [{"name": "a", "verdict": "no_handler", "seconds": 1}]}`
	tryPlants(t, sample, by(func(_ *testing.T, text string) surface {
		return readOutcome(outcome{code: int(text[0] - '0'), stdout: text[1:]})
	}), []plant{
		{"4", "1", "exit code changed"},
		{`"name"`, `"node"`, ".verdicts[].name is missing"},
		{`1}`, `"1s"}`, ".verdicts[].seconds changed"},
		{"no_handler", "NO_HANDLER", ".verdicts[].verdict = no_handler is missing"},
		{`1}`, `2, "zone": "a"}`, ""},
	})
}
