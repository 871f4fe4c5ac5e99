package config

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
)

// A Problem is one error or warning in a configuration file.
type Problem struct {
	File string
	Line int // 0 if a key is missing
	Key  string
	What string
}

// String returns the problem in the form "file:line: key: what".
func (p Problem) String() string {
	where := p.File
	if p.Line > 0 {
		where = fmt.Sprintf("%s:%d", p.File, p.Line)
	}
	if p.Key != "" {
		where += ": " + p.Key
	}
	return where + ": " + p.What
}

// Problems lists all errors in a configuration file, in the order of the file.
type Problems []Problem

func (ps Problems) Error() string {
	lines := make([]string, 0, len(ps))
	for _, p := range ps {
		lines = append(lines, p.String())
	}
	return strings.Join(lines, "\n")
}

// Load reads and validates a file; "-" is standard input. If the file can be read but has mistakes, the error is a Problems that
// lists all of them, and the configuration has the defaults in their places.
func Load(file string) (Config, error) { return LoadOver(Default(), file, func(*Config) {}) }

// LoadOver is like Load with other defaults. It calls override before it validates the result.
func LoadOver(defaults Config, file string, override func(*Config)) (Config, error) {
	var files Files
	text, err := files.read(file)
	if err != nil {
		return Config{Files: files}, fmt.Errorf("read the configuration: %w", err)
	}
	c, problems := parse(defaults, file, text)
	override(&c)
	problems = append(problems, c.readForwardFile()...)
	c.Files = append(files, c.Files...)
	if invalid, ok := errors.AsType[Problems](c.Validate(file)); ok {
		for _, p := range invalid {
			if !slices.ContainsFunc(problems, func(known Problem) bool { return related(known.Key, p.Key) }) {
				problems = append(problems, p)
			}
		}
	}
	if len(problems) > 0 {
		return c, problems
	}
	return c, nil
}

// related reports whether a problem with one key can be the cause of a problem with the other: one of them contains the other. A
// problem without a key concerns the whole file.
func related(known, other string) bool {
	within := func(inner, outer string) bool {
		rest, ok := strings.CutPrefix(inner, outer)
		return ok && (rest == "" || outer == "" || rest[0] == '.' || rest[0] == '[')
	}
	return within(known, other) || within(other, known)
}

// Parse applies a configuration file to the defaults. It rejects unknown keys, wrong types and values out of range.
// Validate checks the rest: required keys, and keys that depend on each other.
func Parse(file string, text []byte) (Config, error) {
	c, problems := parse(Default(), file, text)
	if len(problems) > 0 {
		return Config{}, problems
	}
	return c, nil
}

// parse returns the configuration without the invalid values, and all mistakes.
func parse(c Config, file string, text []byte) (Config, Problems) {
	root, err := parseYAML(text)
	if err != nil {
		return c, Problems{{File: file, What: strings.TrimPrefix(err.Error(), "yaml: ")}}
	}
	if root == nil {
		return c, nil
	}
	s := strict{file: file, env: os.LookupEnv, readFile: c.Files.read}
	s.check(root, reflect.TypeFor[Config](), "", "")
	if err := root.Decode(&c); err != nil && len(s.problems) == 0 {
		s.problems = Problems{{File: file, What: err.Error()}}
	}
	s.applyMoves(root, &c)
	c.Warnings = s.warnings
	return c, s.problems
}

// IsProblem reports whether err describes errors in a configuration file, as opposed to a file that cannot be read.
func IsProblem(err error) bool {
	var ps Problems
	return errors.As(err, &ps)
}
