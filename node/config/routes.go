package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"slices"

	"github.com/starlingmesh/starling/extras/forward"
	"github.com/starlingmesh/starling/internal/base/userfile"
	"github.com/starlingmesh/starling/internal/base/userfile/yamlfile"
)

// This file reads the lists of routes. It reads each route alone, so that a mistake costs only the route that has it.

// addRoutes adds the valid routes of a list, and the mistakes of the others to c.Skipped. An item replaces an earlier
// route of c with its method even if the item has a mistake, because its author does not want the earlier URL.
func (c *Config) addRoutes(file, key string, list *node) {
	if list == nil || yamlfile.IsNull(list) {
		return
	}
	s := strict{file: file}
	if !s.isList(list, reflect.TypeFor[Route](), key) {
		c.Skipped = append(c.Skipped, s.problems...)
		c.Faulty.lists = append(c.Faulty.lists, key)
		return
	}
	c.Forward = slices.Clone(c.Forward)
	listedAt := map[string]string{} // by method
	for i, item := range list.Content {
		at := fmt.Sprintf("%s[%d]", key, i)
		route, v := c.readRoute(file, at, item)
		route.List = key
		if first := listedAt[route.Method]; first != "" && route.Method != "" {
			v.add(at+".method", "%q is already the method of %s", route.Method, first)
		} else {
			listedAt[route.Method] = at
			c.Forward = slices.DeleteFunc(c.Forward, func(r Route) bool { return r.Method == route.Method })
		}
		if len(c.Forward) == forward.RoutesMax {
			v.add(at, "too many routes; the limit is %d", forward.RoutesMax)
		}
		if len(v.problems) == 0 {
			c.Forward = append(c.Forward, route)
			continue
		}
		c.Faulty.routes = append(c.Faulty.routes, route)
		if !c.Skipped.full() {
			c.Skipped = append(c.Skipped, v.problems...)
		}
	}
}

// readRoute returns the valid keys of one route, and its mistakes.
func (c *Config) readRoute(file, key string, item *node) (Route, validation) {
	var route Route
	s := strict{file: file, env: os.LookupEnv, readFile: c.Files.read}
	s.check(item, reflect.TypeFor[Route](), key, "")
	c.Warnings = append(c.Warnings, s.warnings[:min(len(s.warnings), ProblemsMax-len(c.Warnings))]...)
	err := item.Decode(&route)
	if err != nil && len(s.problems) == 0 {
		s.problems = problemsOf(file, key, err)
	}
	v := validation{file: file}
	v.route(key, route)
	v.problems = slices.DeleteFunc(v.problems, s.problems.explain)
	v.problems = append(s.problems, v.problems...)
	return route, v
}

// readForwardFile adds the routes of forward_file.
func (c *Config) readForwardFile() {
	file := cmp.Or(c.ForwardFile, os.Getenv(envForwardFile))
	if file == "" {
		return
	}
	list, err := c.readOptional(file)
	if err != nil {
		c.Skipped = append(c.Skipped, problemsOf(file, "forward_file", err)...)
		c.Faulty.lists = append(c.Faulty.lists, "forward_file")
		return
	}
	c.addRoutes(file, "forward_file", list)
}

// readOptional returns the content of a YAML file, or nil if the file is empty or missing.
func (c *Config) readOptional(file string) (*node, error) {
	text, err := c.Files.read(file, userfile.ConfigMax)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return yamlfile.Load(file, text)
}

func (v *validation) route(key string, r Route) {
	route := r.reveal()
	route.Check(func(field, what string) { v.add(key+"."+field, "%s", what) })
	v.socket(key+".socket", r.Socket)
}
