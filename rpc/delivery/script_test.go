package delivery

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
)

// TestScripts runs the stories in testdata. Each begins with "story", on the node a, which has the members b, c and d,
// and subscribes to the topic t. b2 is the next process of b. The output has the time, the line or timer that has
// caused something, and its effects; transcript_test.go explains them. Use -rewrite to update it, and check the
// difference.
//
// A line has a verb, arguments, and options such as size=5000 or +vague. These functions describe the verbs:
//
//	driver.do          time, limits and subscriptions
//	driver.change      the members
//	driver.broadcast   broadcasts that arrive
//	driver.dispatch    calls that arrive
//	driver.send        messages of this node
//	driver.answer      the results of its calls
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, td *datadriven.TestData) string {
			d := newDriver(t)
			for text := range strings.Lines(td.Input) {
				d.run(strings.TrimSpace(text))
			}
			return d.log.String()
		})
	})
}

// line is a step of a story.
type line struct {
	t       *testing.T
	verb    string
	args    []string
	options map[string]string
}

func parseLine(t *testing.T, text string) line {
	t.Helper()
	words := strings.Fields(text)
	l := line{t: t, verb: words[0], options: map[string]string{}}
	for _, word := range words[1:] {
		if key, value, hasValue := strings.Cut(word, "="); hasValue || word[0] == '+' {
			l.options[strings.TrimPrefix(key, "+")] = value
		} else {
			l.args = append(l.args, word)
		}
	}
	return l
}

func (l line) has(option string) bool {
	_, has := l.options[option]
	return has
}

func (l line) list(option string) []string {
	return strings.FieldsFunc(l.options[option], func(r rune) bool { return r == ',' })
}

func (l line) number(option string, otherwise uint64) uint64 {
	if !l.has(option) {
		return otherwise
	}
	return l.parseNumber(l.options[option])
}

func (l line) parseNumber(word string) uint64 {
	n, err := strconv.ParseUint(word, 10, 64)
	if err != nil {
		l.t.Fatal(err)
	}
	return n
}

func (l line) duration() time.Duration {
	d, err := time.ParseDuration(l.args[0])
	if err != nil {
		l.t.Fatal(err)
	}
	return d
}

// topic returns the second argument, or t.
func (l line) topic() string {
	if len(l.args) < 2 {
		return "t"
	}
	return l.args[1]
}
