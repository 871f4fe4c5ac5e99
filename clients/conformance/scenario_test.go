package conformance

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
)

const (
	patience = 60 * time.Second // only a hang takes longer
	interval = 50 * time.Millisecond
)

// scenario is a list of steps, which run one after the other.
type scenario struct {
	title  string
	except map[string]string // drivers that do not run it, with the reason
	also   []string          // partial drivers that run it
	named  []string          // the drivers that its apps name
	steps  []step
}

// step is one line of a scenario, and the expected content in the indented line after it.
type step struct {
	place      string // file:line
	words      []string
	fields     map[string]any // the JSON object at the end of the line
	background bool           // the line ends with &
	want       any
}

// parse reads the scenarios of one file.
func parse(file, text string) ([]*scenario, error) {
	var all []*scenario
	for i, line := range strings.Split(text, "\n") {
		place := fmt.Sprintf("%s:%d", file, i+1)
		title, begins := strings.CutPrefix(line, "== ")
		switch {
		case strings.TrimSpace(line) == "" || strings.HasPrefix(line, "#"):
		case begins:
			all = append(all, &scenario{title: title, except: map[string]string{}})
		case len(all) == 0:
			return nil, fmt.Errorf("%s: a scenario begins with ==", place)
		default:
			if err := all[len(all)-1].add(place, line); err != nil {
				return nil, fmt.Errorf("%s: %w", place, err)
			}
		}
	}
	return all, nil
}

func (s *scenario) add(place, line string) error {
	if exception, ok := strings.CutPrefix(line, "except "); ok {
		driver, reason, _ := strings.Cut(exception, ": ")
		s.except[driver] = reason
		return nil
	}
	if driver, ok := strings.CutPrefix(line, "also "); ok {
		s.also = append(s.also, driver)
		return nil
	}
	if strings.HasPrefix(line, " ") {
		return json.Unmarshal([]byte(line), &s.steps[len(s.steps)-1].want)
	}
	st := step{place: place}
	line, st.background = strings.CutSuffix(line, " &")
	if i := strings.Index(line, "{"); i >= 0 {
		if err := json.Unmarshal([]byte(line[i:]), &st.fields); err != nil {
			return err
		}
		line = line[:i]
	}
	st.words = strings.Fields(line)
	if len(st.words) < 2 {
		return fmt.Errorf("unknown line %q", line)
	}
	if _, driver, isNamed := strings.Cut(line, " with "); isNamed && st.words[0] == "run" {
		s.named = append(s.named, driver)
	}
	s.steps = append(s.steps, st)
	return nil
}

// stage is what a running scenario uses.
type stage struct {
	*testing.T
	cluster *cluster
	folder  string // of the driver
	apps    map[string]*driver
	lastID  string // the node_id of the last response that had one

	solo     *localcluster.Cluster // see soloName
	listFile string                // the complete list of solo and its peers
}

func (s *scenario) run(t *testing.T, c *cluster, folder string) {
	st := &stage{T: t, cluster: c, folder: folder, apps: map[string]*driver{}}
	defer func() {
		for _, app := range st.apps {
			app.stop()
		}
	}()
	for _, step := range s.steps {
		if step.fields["recover"] != nil { // a sidecar keeps it after the application has gone, and its groups show that
			c.changed = true
		}
		if err := st.do(&step); err != nil {
			t.Fatalf("%s: %s: %v", step.place, strings.Join(step.words, " "), err)
		}
	}
}

// do carries out one step.
func (st *stage) do(s *step) error {
	switch s.words[0] {
	case "run": // APP at NODE [with DRIVER]
		folder := st.folder
		if len(s.words) > 5 {
			folder = filepath.Join("drivers", s.words[5])
		}
		app, err := startDriver(folder, st.cluster.program, st.socket(s.words[3]))
		st.apps[s.words[1]] = app
		return err
	case "kill":
		st.apps[s.words[1]].kill()
		return nil
	case "pause":
		return st.apps[s.words[1]].pause()
	case "resume":
		return st.apps[s.words[1]].resume()
	case soloName:
		return st.orderSolo(s)
	case "cluster":
		return st.cluster.order(strings.Join(s.words[1:], " "))
	case "leave": // NODE
		st.cluster.leave(st.Context(), s.words[1])
		return nil
	case "replace": // NODE
		return st.cluster.replace(s.words[1])
	case "starling": // NODE COMMAND...
		st.cluster.changed = true
		command := exec.CommandContext(st.Context(), st.cluster.program, s.words[2:]...)
		command.Env = append(command.Environ(), "STARLING_SOCKET="+st.socket(s.words[1]))
		output, err := command.CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, output)
		}
		return nil
	case "elapse": // DURATION
		d, err := time.ParseDuration(s.words[1])
		<-time.After(d)
		return err
	case "eventually":
		return st.eventually(s)
	}
	app := st.apps[s.words[0]]
	if app == nil {
		return fmt.Errorf("there is no app %s", s.words[0])
	}
	switch s.words[1] {
	case "sees":
		return app.see(s.fields)
	case "saw":
		return app.count(s.words[2], s.fields)
	case "wait":
		return check(app.wait(), s.want)
	case "cancel":
		return check(app.send("cancel", map[string]any{"call": app.background[0]}), s.want)
	default:
		return st.command(app, s)
	}
}

// command sends the command of a step to an app.
func (st *stage) command(app *driver, s *step) error {
	fields := maps.Clone(s.fields) // all drivers share the step
	if reflect.DeepEqual(fields["nodes"], []any{"$ID"}) {
		fields["nodes"] = []any{st.lastID}
	}
	if s.background {
		app.background = append(app.background, app.begin(s.words[1], fields))
		return nil
	}
	response := app.send(s.words[1], fields)
	if id, ok := response["node_id"].(string); ok {
		st.lastID = id
	}
	return check(response, s.want)
}

// eventually repeats a command until the response has the expected content.
func (st *stage) eventually(s *step) error {
	app := st.apps[s.words[1]]
	for end := time.Now().Add(patience); ; <-time.After(interval) {
		err := check(app.send(s.words[2], s.fields), s.want)
		if err == nil || time.Now().After(end) {
			return err
		}
	}
}

// check compares a response with the expected content. Without expected content it must not be a failure.
func check(got map[string]any, want any) error {
	if want == nil && got["failure"] == nil {
		return nil
	}
	if want != nil && matches(got, want) {
		return nil
	}
	return fmt.Errorf("\ngot  %s\nwant %s", encode(got), encode(want))
}

// matches reports whether got has at least the content of want.
func matches(got, want any) bool {
	switch want := want.(type) {
	case nil:
		return got == nil || reflect.ValueOf(got).IsZero() || reflect.DeepEqual(got, []any{}) || reflect.DeepEqual(got, map[string]any{})
	case map[string]any:
		object, ok := got.(map[string]any)
		for key, value := range want {
			ok = ok && matches(object[key], value)
		}
		return ok
	case []any:
		list, ok := got.([]any)
		ok = ok && len(list) == len(want)
		for i := range want {
			ok = ok && matches(list[i], want[i])
		}
		return ok
	case string:
		text, ok := got.(string)
		return ok && slices.ContainsFunc(strings.Split(want, "|"), func(one string) bool { return glob(text, strings.Split(one, "*")) })
	default:
		return got == want
	}
}

// glob reports whether text consists of the parts, with any text between them.
func glob(text string, parts []string) bool {
	text, ok := strings.CutPrefix(text, parts[0])
	if len(parts) == 1 {
		return ok && text == ""
	}
	for _, part := range parts[1 : len(parts)-1] {
		_, rest, found := strings.Cut(text, part)
		text, ok = rest, ok && found
	}
	return ok && strings.HasSuffix(text, parts[len(parts)-1])
}

func encode(v any) string {
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return err.Error()
	}
	return strings.TrimSpace(out.String())
}

func TestMatches(t *testing.T) {
	for _, c := range []struct {
		got, want string
		ok        bool
	}{
		{`{"a": 1, "b": 2}`, `{"a": 1}`, true},
		{`{"a": 1}`, `{"a": 2}`, false},
		{`{"a": 1}`, `{"a": 1, "b": 2}`, false},
		{`{"a": [1, 2]}`, `{"a": [1]}`, false},
		{`{"a": [{"b": 1, "c": 2}]}`, `{"a": [{"b": 1}]}`, true},
		{`{"a": ""}`, `{"a": null}`, true},
		{`{"a": "x"}`, `{"a": null}`, false},
		{`"the limit is 5 bytes"`, `"*limit*bytes"`, true},
		{`"the limit"`, `"*limit*bytes"`, false},
		{`"limits"`, `"limit"`, false},
		{`"down"`, `"lost|down"`, true},
		{`"left"`, `"lost|down"`, false},
	} {
		var got, want any
		if err := json.Unmarshal([]byte(c.got), &got); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(c.want), &want); err != nil {
			t.Fatal(err)
		}
		if matches(got, want) != c.ok {
			t.Errorf("matches(%s, %s) = %v", c.got, c.want, !c.ok)
		}
	}
}
