package compat

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
)

const module = "github.com/starlingmesh/starling/"

// promised matches the Go packages that the compatibility promise covers.
var promised = regexp.MustCompile(`^` + module + `(rpc/client(/clienttest)?|rpc/starling/v1(/starlingv1connect)?|discovery(/\w+)?|strategies/\w+)$`)

func TestGoPackagesKeepTheirNames(t *testing.T) {
	begin(t)
	compare(t, 2000, func(t *testing.T, v version) surface {
		list := must(run(nil, "go", "list", "-C", v.tree, "-buildvcs=false", "-trimpath", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}",
			"./rpc/client/...", "./rpc/starling/...", "./discovery/...", "./strategies/...").text())(t)
		exports := map[string]string{}
		for line := range strings.SplitSeq(list, "\n") {
			path, file, _ := strings.Cut(line, " ")
			exports[path] = file
		}
		packages := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
		s := newSurface()
		for path := range exports {
			if promised.MatchString(path) {
				s.addPackage(must(packages.Import(path))(t))
			}
		}
		return s
	})
}

func (s surface) addPackage(p *types.Package) {
	for _, id := range p.Scope().Names() {
		if !token.IsExported(id) {
			continue
		}
		name := strings.TrimPrefix(p.Path(), module) + "." + id
		switch o := p.Scope().Lookup(id).(type) {
		case *types.Const:
			s.Offers[name] = "const " + spell(o.Type()) + " = " + o.Val().ExactString()
		case *types.Func:
			s.addFunction(name, o.Signature())
		case *types.TypeName:
			s.addType(name, o.Type())
		default:
			s.Offers[name] = "var " + spell(o.Type())
		}
	}
}

// addFunction lists a variadic parameter separately, because callers do not notice a new one.
func (s surface) addFunction(name string, f *types.Signature) {
	fixed := f.Params().Len()
	if f.Variadic() {
		fixed--
		s.Offers[name+"(...)"] = spell(f.Params().At(fixed).Type())
	}
	s.Offers[name] = "func" + spellTuple(f.Params(), fixed) + " " + spellTuple(f.Results(), f.Results().Len())
}

func (s surface) addType(name string, t types.Type) {
	switch u := t.Underlying().(type) {
	case *types.Struct:
		s.Offers[name] = "struct"
		s.addFields(name, u)
	case *types.Interface:
		s.Offers[name] = "interface"
		// The generated interfaces of a service grow with each new method of the API.
		for m := range u.Methods() {
			if !strings.Contains(name, "starlingv1connect.") {
				s.Demands[name] = append(s.Demands[name], m.Name()+" "+spell(m.Type()))
			}
		}
	default:
		s.Offers[name] = spell(u)
	}
	for prefix, receiver := range map[string]types.Type{name: t, "(*" + name + ")": types.NewPointer(t)} {
		for m := range types.NewMethodSet(receiver).Methods() {
			if m.Obj().Exported() {
				s.addFunction(prefix+"."+m.Obj().Name(), m.Type().(*types.Signature))
			}
		}
	}
}

// addFields includes the fields of embedded structs, unless an outer field hides them.
func (s surface) addFields(name string, fields *types.Struct) {
	for f := range fields.Fields() {
		if inner, ok := f.Type().Underlying().(*types.Struct); ok && f.Embedded() {
			s.addFields(name, inner)
		}
	}
	for f := range fields.Fields() {
		if f.Exported() {
			s.Offers[name+"."+f.Name()] = spell(f.Type())
		}
	}
}

// spell writes a type without what a caller cannot depend on: the names of parameters, of aliases and of unexported types, and the
// package of the project in which a type is declared.
func spell(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Pointer:
		return "*" + spell(t.Elem())
	case *types.Slice:
		return "[]" + spell(t.Elem())
	case *types.Map:
		return "map[" + spell(t.Key()) + "]" + spell(t.Elem())
	case *types.Signature:
		kind := "func"
		if t.Variadic() {
			kind = "variadic func"
		}
		return kind + spellTuple(t.Params(), t.Params().Len()) + " " + spellTuple(t.Results(), t.Results().Len())
	case *types.Named:
		if t.Obj().Pkg() != nil && !t.Obj().Exported() {
			return "(unexported)"
		}
	}
	return types.TypeString(types.Unalias(t), func(p *types.Package) string {
		if strings.HasPrefix(p.Path(), module) {
			return ""
		}
		return p.Path()
	})
}

func spellTuple(list *types.Tuple, count int) string {
	words := make([]string, count)
	for i := range words {
		words[i] = spell(list.At(i).Type())
	}
	return "(" + strings.Join(words, ", ") + ")"
}

func TestBreaksOfAGoPackageAreFound(t *testing.T) {
	const sample = `package p
const Max = 4
type Client struct{ Name string; secret int }
func (c Client) Call(method string) error { return nil }
type Sink interface{ Fail(error) }`
	tryPlants(t, sample, by(func(t *testing.T, source string) surface {
		files := token.NewFileSet()
		file := must(parser.ParseFile(files, "p.go", source, 0))(t)
		s := newSurface()
		s.addPackage(must(new(types.Config).Check(module+"p", files, []*ast.File{file}, nil))(t))
		return s
	}), []plant{
		{"Call", "Ask", "p.Client.Call is missing"},
		{"method string", "method []byte", "p.Client.Call changed"},
		{"c Client", "c *Client", "p.Client.Call is missing"},
		{"Name string", "Name int", "p.Client.Name changed"},
		{"= 4", "= 5", "p.Max changed"},
		{"Fail(error)", "Fail(error); Stop()", "p.Sink now requires Stop"},
		{"method string", "name string, options ...int", ""},
		{"secret int", "Zone string", ""},
		{"const", "func New() {}\nconst", ""},
	})
}
