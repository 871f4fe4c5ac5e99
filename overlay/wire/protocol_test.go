package wire

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// -golden adds frames of new samples; frames that are there are never rewritten.
var addGolden = flag.Bool("golden", false, "append the frames of new samples to testdata/golden.txt")

const goldenFile = "testdata/golden.txt"

// Released versions send the golden frames. Each later version must decode them to the same
// values.
func TestGoldenFramesDoNotChange(t *testing.T) {
	var lines []string
	if data, err := os.ReadFile(goldenFile); err == nil {
		lines = strings.Split(strings.TrimSpace(string(data)), "\n")
	}
	for i, g := range goldens() {
		want := fmt.Sprintf("%s %x", g.name, g.frame)
		switch {
		case i >= len(lines) && *addGolden:
			lines = append(lines, want)
		case i >= len(lines):
			t.Errorf("no golden frame %d, of %s: run with -golden", i, g.name)
		case lines[i] != want:
			t.Errorf("golden frame %d has changed, but nodes of the last release send the old one:\nfrom %s\n  to %s\n"+
				"do not edit golden.txt; set a new field only in a new sample at the end, and add the field to zeroWanted", i, lines[i], want)
		}
	}
	if *addGolden {
		if err := os.WriteFile(goldenFile, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// A field that is zero is not in the golden frame.
func TestSamplesSetEveryField(t *testing.T) {
	zeroWanted := map[string]bool{"Record.Entry": true, "Record.Down": true, "Record.Opinions": true, "Record.Tombstone": true, "CallID.Target": true, "CastBody.Mode": true, "Tag.Value": true,
		"Record.Age":   true,
		"Hello.Uptime": true, "Record.EndedFor": true, "NodeResult.Name": true, "Gossip.Age": true, "Gossip.Stamp": true,
		"Hello.Clock": true, "Ping.Unreached": true, "Entry.Signed": true, "Record.DownProof": true,
		"StateUpdate.Put": true, "StateUpdate.Delete": true, "StateUpdate.Shared": true, "StatePull.Versions": true, "StatePull.Hashes": true, "StatePull.After": true,
		"StateReplicas.Replicas": true, "StateReplicas.More": true, "StateReplicas.Shared": true, "StateReplicas.Next": true,
		"SharedVersion.Value": true, "SharedVersion.LastWins": true, "SharedVersion.Deleted": true, "SharedCount.Writer": true,
		"SharedEntry.ClearedAt": true, "SharedVersion.Expires": true, "SharedCount.Expires": true,
		"StateUpdate.Entries": true, "StateUpdate.Proof": true, "StateHead.Entries": true, "StateHead.Update": true, "StateHead.Proof": true, "StateReplica.Put": true,
		"StateUpdate.Lanes": true, "StateUpdate.WantsLane": true, "StateDigest.Group": true, "StatePull.Group": true, "StateReplicas.Group": true, "StateReplicas.Syncing": true,
		"Gossip.Direct": true, "Ping.YourClock": true,
		"Request.Count": true, "CastBody.Count": true, "Range.Size": true, "Graft.Origin": true, "Prune.Origin": true, "Entry.Provisional": true, "Entry.Recalls": true,
		"Entry.Condition": true, "Result.Condition": true, "Result.Known": true, "Result.Waited": true,
		"Result.WaitedForWorkers": true, "Result.PID": true, "Result.Unasked": true, "Result.AwayFor": true,
		"StateDigest.Origin": true, "StatePull.Origin": true, "StateReplicas.Origin": true,
		"Origin.Began": true, "Origin.Newest": true,
		"Entry.Addresses": true, "Call.ExcludedNames": true,
		"Opinion.Proof": true, "Tombstone.Proof": true, // added later, with a golden frame for each
	}
	var walk func(path string, v reflect.Value)
	walk = func(path string, v reflect.Value) {
		switch v.Kind() {
		case reflect.Pointer, reflect.Interface:
			if !v.IsNil() {
				walk(path, v.Elem())
			}
		case reflect.Slice:
			for i := range v.Len() {
				walk(path, v.Index(i))
			}
		case reflect.Struct:
			for i := range v.NumField() {
				f := v.Type().Field(i)
				if v.Field(i).IsZero() && !zeroWanted[v.Type().Name()+"."+f.Name] {
					t.Errorf("%s.%s is zero", path, f.Name)
				}
				if !v.Field(i).IsZero() {
					walk(path+"."+f.Name, v.Field(i))
				}
			}
		default:
		}
	}
	walk("hello", reflect.ValueOf(hello))
	walk("refusal", reflect.ValueOf(refusal))
	for _, s := range slices.Concat(samples(), stateSamples(), sharedSamples(), signedSamples(), groupSamples()) {
		walk(s.name, reflect.ValueOf(s.msg))
	}
}

// page has the tables of PROTOCOL.md: the fields of each message and structure.
type page struct {
	fields map[string]map[uint64]row // by heading: "call (32)", "CallID"
	used   map[string]map[uint64]bool
	values map[string][]string
}

type row struct {
	name, what string
}

// kind returns the encoding of a field according to the table, and the name of its structure.
func (r row) kind() (kind uint8, structure string) {
	word, _, _ := strings.Cut(r.what, " ")
	switch word {
	case "number", "flag", "duration", "value":
		return kindNumber, ""
	case "hash":
		return kindFixed8, ""
	case "id":
		return kindID, ""
	case "text", "bytes", "ids":
		return kindBytes, ""
	default:
		return kindBytes, word
	}
}

func readPage(t *testing.T) page {
	t.Helper()
	data, err := os.ReadFile("PROTOCOL.md")
	if err != nil {
		t.Fatal(err)
	}
	p := page{fields: map[string]map[uint64]row{}, used: map[string]map[uint64]bool{}, values: map[string][]string{}}
	heading := ""
	for lines := bufio.NewScanner(bytes.NewReader(data)); lines.Scan(); {
		line := lines.Text()
		if name, ok := strings.CutPrefix(line, "### "); ok {
			heading = name
			p.fields[name], p.used[name] = map[uint64]row{}, map[uint64]bool{}
			continue
		}
		if strings.HasPrefix(line, "## ") {
			heading = line
		}
		cells := strings.Split(strings.Trim(line, "| "), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if heading == "## Values" && len(cells) > 1 && !strings.HasPrefix(cells[0], "-") {
			p.values[cells[0]] = strings.Fields(strings.Join(cells[1:], " "))
		}
		if n, err := strconv.ParseUint(cells[0], 10, 64); err == nil && p.fields[heading] != nil {
			p.fields[heading][n] = row{cells[1], cells[2]}
		}
	}
	return p
}

// walk decodes fields with only the tables of the page.
func (p page) walk(heading string, b []byte) error {
	fields, ok := p.fields[heading]
	if !ok {
		return fmt.Errorf("no section %q", heading)
	}
	r := reader{in: b, end: len(b)}
	for r.tag() {
		row, ok := fields[r.field]
		if !ok {
			return fmt.Errorf("%s: no field %d in the table", heading, r.field)
		}
		p.used[heading][r.field] = true
		kind, structure := row.kind()
		if kind != r.kind {
			return fmt.Errorf("%s: field %d %s is of kind %d, not %d", heading, r.field, row.name, r.kind, kind)
		}
		before := r.i
		r.skip()
		if structure == "" {
			continue
		}
		section := p.section(structure)
		if section == "" {
			return fmt.Errorf("%s: no structure %q", heading, structure)
		}
		nested := reader{in: b, i: before, end: len(b)}
		if err := p.walk(section, nested.view()); err != nil {
			return fmt.Errorf("%s: %w", heading, err)
		}
	}
	if r.why != 0 {
		return fmt.Errorf("%s: %s", heading, r.why)
	}
	return nil
}

// section returns the heading of a structure. For a message it includes the code: "echo (35)"
// for Echo.
func (p page) section(structure string) string {
	for heading := range p.fields {
		if name, _, _ := strings.Cut(heading, " "); name == structure || name == strings.ToLower(structure) {
			return heading
		}
	}
	return ""
}

func TestThePageDescribesEveryFrame(t *testing.T) {
	p := readPage(t)
	for _, g := range goldens() {
		heading := fmt.Sprintf("%s (%d)", g.name, g.frame[0])
		if err := p.walk(heading, g.frame[1:]); err != nil {
			t.Error(err)
		}
	}
	for heading, fields := range p.fields {
		for n, row := range fields {
			if !p.used[heading][n] {
				t.Errorf("%s: field %d %s is in the table, but in no golden frame", heading, n, row.name)
			}
		}
	}
	for _, name := range append(Types(), "hello", "refusal") {
		if p.section(name) == "" {
			t.Errorf("the page has no section about %s", name)
		}
	}
}

func TestThePageListsEveryValue(t *testing.T) {
	lists := map[string][]string{
		"LinkKind": valuesOf(protocol.LinkLane), "RefusedWhy": valuesOf(RefusedOther), "RefuseWhy": valuesOf(protocol.RefuseSuperseded),
		"ByeWhy": valuesOf(protocol.ByeTrimmed), "Mode": valuesOf(protocol.ModeDeliverHandler), "Outcome": valuesOf(lastOutcome),
		"Executed": valuesOf(protocol.ExecutedMaybe), "Stage": valuesOf(protocol.StageFinished),
		"ReportKind": valuesOf(protocol.ReportPending), "DialWhy": valuesOf(protocol.DialNetwork),
	}
	p := readPage(t)
	for name, want := range lists {
		if got := p.values[name]; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the page has %v, the code has %v", name, got, want)
		}
	}
	data, err := os.ReadFile("PROTOCOL.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, reason := range Reasons() {
		if !bytes.Contains(data, []byte("| `"+reason+"` |")) {
			t.Errorf("the page does not explain %s", reason)
		}
	}
}

func valuesOf[T interface {
	~uint8
	fmt.Stringer
}](last T) []string {
	var all []string
	for v := T(1); v <= last; v++ {
		all = append(all, v.String())
	}
	return all
}

func TestTheExampleOnThePageIsCorrect(t *testing.T) {
	data, err := os.ReadFile("PROTOCOL.md")
	if err != nil {
		t.Fatal(err)
	}
	_, block, _ := strings.Cut(string(data), "### An example")
	_, block, _ = strings.Cut(block, "```\n")
	block, _, _ = strings.Cut(block, "```")
	var got []byte
	for line := range strings.Lines(block) {
		b, err := hex.DecodeString(strings.ReplaceAll(regexp.MustCompile(`^([0-9a-f]{2} )+`).FindString(line), " ", ""))
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, b...)
	}
	want, _ := AppendChunk(nil, 0, Append(nil, protocol.CallAccepted{ID: callID, Round: 1}))
	if !bytes.Equal(got, want) {
		t.Errorf("the page has\n%x\nthe code returns\n%x", got, want)
	}
}
