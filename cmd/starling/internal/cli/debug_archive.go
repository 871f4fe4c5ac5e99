package cli

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"strings"
	"time"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// packArchive writes the archive. version is that of the command. All files are in the directory name. The file README.txt explains the others, and names those that are missing.
func packArchive(w io.Writer, name, version string, at time.Time, files []*starlingv1.DebugFile) error {
	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	for _, f := range append([]*starlingv1.DebugFile{{Name: "README.txt", Data: readme(name, version, files)}}, files...) {
		if f.GetError() != "" {
			continue
		}
		header := &tar.Header{Typeflag: tar.TypeReg, Name: name + "/" + f.GetName(), Mode: 0o600, Size: int64(len(f.GetData())), ModTime: at.Truncate(time.Second)}
		if err := archive.WriteHeader(header); err != nil {
			return fmt.Errorf("write the archive: %w", err)
		}
		if _, err := archive.Write(f.GetData()); err != nil {
			return fmt.Errorf("write the archive: %w", err)
		}
	}
	if err := cmp.Or(archive.Close(), compressed.Close()); err != nil {
		return fmt.Errorf("write the archive: %w", err)
	}
	return nil
}

func readme(name, version string, files []*starlingv1.DebugFile) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, `%s

State of a Starling sidecar, for a bug report or an incident. Written by "starling debug", version %s.

The archive contains no keys, passwords, tokens or payloads. It contains names and addresses of nodes, names of methods, and
error messages of applications. Read log.txt before you publish it.

`, name, version)
	for _, f := range files {
		if f.GetError() == "" {
			fmt.Fprintf(&b, "%-16s %s.\n", f.GetName(), f.GetDescription())
		}
	}
	for i, f := range missingFiles(files) {
		if i == 0 {
			b.WriteString("\nMissing:\n\n")
		}
		fmt.Fprintln(&b, f)
	}
	return []byte(b.String())
}

// missingFiles describes the files that could not be collected.
func missingFiles(files []*starlingv1.DebugFile) []string {
	var list []string
	for _, f := range files {
		if f.GetError() != "" {
			list = append(list, fmt.Sprintf("%s: %s", f.GetName(), strings.Join(strings.Fields(f.GetError()), " ")))
		}
	}
	return list
}
