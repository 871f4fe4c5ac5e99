package starlingv1

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/pluginpb"
)

const (
	importPath  = "../.." // the folder that contains protoFolder
	protoFolder = "starling/v1/"
)

// TestGeneratedCodeIsCurrent fails when the generated code belongs to other .proto files. With -update it writes the code.
func TestGeneratedCodeIsCurrent(t *testing.T) {
	files := compile(t)
	if *update {
		request := &pluginpb.CodeGeneratorRequest{}
		for _, f := range files {
			request.FileToGenerate = append(request.FileToGenerate, f.Path())
			addWithImports(request, f)
		}
		generate(t, request, "google.golang.org/protobuf/cmd/protoc-gen-go", "paths=source_relative")
		generate(t, request, "connectrpc.com/connect/v2/cmd/protoc-gen-connect-go", "paths=source_relative")
		generate(t, request, "github.com/starlingmesh/starling/internal/base/codec/protoc-gen-go-codec", "")
		return // this process still has the old code
	}
	for _, f := range files {
		generated, err := protoregistry.GlobalFiles.FindFileByPath(f.Path())
		if err != nil || !proto.Equal(withoutComments(f), withoutComments(generated)) {
			t.Errorf("the generated code of %s is out of date; run make generate", f.Path())
		}
	}
}

// TestThePythonSchemaIsCurrent compares the definitions in the Python package with the .proto files. With -update it writes them.
func TestThePythonSchemaIsCurrent(t *testing.T) {
	const path = "../../../clients/python/src/starlingmesh/schema.binpb"
	want := &descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{
		withoutComments(structpb.File_google_protobuf_struct_proto), withoutComments(timestamppb.File_google_protobuf_timestamp_proto),
	}}
	files := compile(t)
	for _, name := range []string{"types", "calls", "membership", "state", "session"} {
		want.File = append(want.File, withoutComments(find(files, name)))
	}
	if *update {
		data, err := proto.MarshalOptions{Deterministic: true}.Marshal(want)
		if err == nil {
			err = os.WriteFile(path, data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	got := &descriptorpb.FileDescriptorSet{}
	if err := proto.Unmarshal(data, got); err != nil || !proto.Equal(got, want) {
		t.Errorf("%s differs from the .proto files (%v); run make generate", path, err)
	}
}

func withoutComments(f protoreflect.FileDescriptor) *descriptorpb.FileDescriptorProto {
	p := protodesc.ToFileDescriptorProto(f)
	p.SourceCodeInfo = nil
	return p
}

// find returns the file starling/v1/NAME.proto.
func find(files []protoreflect.FileDescriptor, name string) protoreflect.FileDescriptor {
	i := slices.IndexFunc(files, func(f protoreflect.FileDescriptor) bool { return f.Path() == protoFolder+name+".proto" })
	return files[i]
}

// compile parses and checks the .proto files.
func compile(t *testing.T) []protoreflect.FileDescriptor {
	t.Helper()
	names, err := filepath.Glob("*.proto")
	if err != nil || len(names) == 0 {
		t.Fatalf("no .proto files here: %v", err)
	}
	for i := range names {
		names[i] = protoFolder + names[i]
	}
	compiler := protocompile.Compiler{
		Resolver:       protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{importPath}}),
		SourceInfoMode: protocompile.SourceInfoStandard, // the comments
	}
	compiled, err := compiler.Compile(t.Context(), names...)
	if err != nil {
		t.Fatal(err)
	}
	files := make([]protoreflect.FileDescriptor, len(compiled))
	for i, f := range compiled {
		files[i] = f
	}
	return files
}

// addWithImports adds a file to the request, after the files that it imports.
func addWithImports(r *pluginpb.CodeGeneratorRequest, f protoreflect.FileDescriptor) {
	for _, known := range r.GetProtoFile() {
		if known.GetName() == f.Path() {
			return
		}
	}
	for i := range f.Imports().Len() {
		addWithImports(r, f.Imports().Get(i).FileDescriptor)
	}
	r.ProtoFile = append(r.ProtoFile, fileProto(f))
}

// fileProto returns the descriptor with its comments.
func fileProto(f protoreflect.FileDescriptor) *descriptorpb.FileDescriptorProto {
	if parsed, ok := f.(interface {
		FileDescriptorProto() *descriptorpb.FileDescriptorProto
	}); ok {
		return parsed.FileDescriptorProto()
	}
	return protodesc.ToFileDescriptorProto(f)
}

// generate runs a plugin of protoc, in the version of go.mod, and writes the files that it returns.
func generate(t *testing.T, r *pluginpb.CodeGeneratorRequest, plugin, options string) {
	t.Helper()
	r.Parameter = &options
	in, err := proto.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	run := exec.CommandContext(t.Context(), "go", "run", plugin)
	run.Stdin, run.Stderr = bytes.NewReader(in), os.Stderr
	out, err := run.Output()
	if err != nil {
		t.Fatalf("%s: %v", plugin, err)
	}
	response := &pluginpb.CodeGeneratorResponse{}
	if err := proto.Unmarshal(out, response); err != nil || response.Error != nil {
		t.Fatalf("%s: %v %s", plugin, err, response.GetError())
	}
	for _, f := range response.GetFile() {
		if err := os.WriteFile(filepath.Join(importPath, f.GetName()), []byte(f.GetContent()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
