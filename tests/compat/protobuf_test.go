package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/reflect/protoreflect"
)

func TestProtobufKeepsItsFieldsAndMethods(t *testing.T) {
	begin(t)
	compare(t, 400, func(t *testing.T, v version) surface { return readProtobuf(t, filepath.Join(v.tree, "rpc")) })
}

// readProtobuf compiles the files starling/v1/*.proto below root. A method has the name of its route.
func readProtobuf(t *testing.T, root string) surface {
	t.Helper()
	names := must(filepath.Glob(filepath.Join(root, "starling/v1/*.proto")))(t)
	for i, name := range names {
		names[i] = "starling/v1/" + filepath.Base(name)
	}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{root}})}
	s := newSurface()
	for _, file := range must(compiler.Compile(t.Context(), names...))(t) {
		s.addDeclarations(file)
		for _, service := range all(file.Services()) {
			for _, m := range all(service.Methods()) {
				s.Offers[fmt.Sprintf("/%s/%s", service.FullName(), m.Name())] = fmt.Sprintf("%s (stream: %t) returns %s (stream: %t)",
					m.Input().FullName(), m.IsStreamingClient(), m.Output().FullName(), m.IsStreamingServer())
			}
		}
	}
	return s
}

// A scope is a file or a message.
type scope interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
}

func (s surface) addDeclarations(in scope) {
	for _, enum := range all(in.Enums()) {
		for _, value := range all(enum.Values()) {
			s.Offers[string(value.FullName())] = fmt.Sprint(value.Number())
		}
	}
	for _, message := range all(in.Messages()) {
		s.Offers[string(message.FullName())] = "message"
		s.addDeclarations(message)
		for _, f := range all(message.Fields()) {
			words := []string{fmt.Sprint(f.Number()), f.Cardinality().String(), f.Kind().String(), "json:" + f.JSONName()}
			for _, d := range []protoreflect.Descriptor{f.Message(), f.Enum(), f.ContainingOneof()} {
				if d != nil {
					words = append(words, string(d.FullName()))
				}
			}
			s.Offers[string(f.FullName())] = strings.Join(words, " ")
		}
	}
}

type descriptors[T any] interface {
	Len() int
	Get(i int) T
}

func all[T any](list descriptors[T]) []T {
	items := make([]T, list.Len())
	for i := range items {
		items[i] = list.Get(i)
	}
	return items
}

func TestBreaksOfProtobufAreFound(t *testing.T) {
	const sample = `syntax = "proto3"; package v1;
enum Mode { OFF = 0; ON = 1; }
message Ask { string node = 1; map<string, int32> tags = 2; }
service Calls { rpc Call(Ask) returns (Ask); }`
	tryPlants(t, sample, by(func(t *testing.T, source string) surface {
		root := t.TempDir()
		write(t, root, "starling/v1/a.proto", source)
		return readProtobuf(t, root)
	}), []plant{
		{"node = 1", "node = 3", "v1.Ask.node changed"},
		{"node = 1", "name = 1", "v1.Ask.node is missing"},
		{"string node", "repeated string node", "v1.Ask.node changed"},
		{"int32", "string", "value changed"},
		{"ON = 1", "ON = 2", "v1.ON changed"},
		{"returns (Ask)", "returns (stream Ask)", "/v1.Calls/Call changed"},
		{"tags = 2;", "tags = 2; Mode mode = 3;", ""},
	})
}
