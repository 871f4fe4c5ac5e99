package inject

import (
	"encoding/json"
	"strings"
)

// split divides a stream into documents. Together they contain the whole text, with separators and comments.
func split(stream string) []string {
	var docs []string
	begin, at := 0, 0
	directives := false // before the next separator, which belongs to the same document
	cut := func(end int) {
		if end > begin {
			docs = append(docs, splitJSON(stream[begin:end])...)
		}
		begin = end
	}
	for line := range strings.Lines(stream) {
		switch {
		case isMarker(line, "---"):
			if !directives {
				cut(at)
			}
			directives = false
		case isMarker(line, "..."):
			cut(at + len(line))
		case strings.HasPrefix(line, "%YAML"), strings.HasPrefix(line, "%TAG"):
			if !directives {
				cut(at)
			}
			directives = true
		}
		at += len(line)
	}
	cut(at)
	return docs
}

// isMarker reports whether a line begins with a marker of YAML. A comment or a document may follow in the same line.
func isMarker(line, marker string) bool {
	rest, ok := strings.CutPrefix(line, marker)
	return ok && (rest == "" || strings.ContainsAny(rest[:1], " \t\r\n"))
}

// splitJSON divides JSON objects that follow each other without a separator, as kubectl accepts them.
func splitJSON(text string) []string {
	if !isJSON(text) {
		return []string{text}
	}
	var docs []string
	d := json.NewDecoder(strings.NewReader(text))
	begin := 0
	for {
		var object json.RawMessage
		if d.Decode(&object) != nil { // the end, or YAML that looks like JSON
			break
		}
		end := int(d.InputOffset())
		docs = append(docs, text[begin:end])
		begin = end
	}
	if len(docs) == 0 {
		return []string{text}
	}
	docs[len(docs)-1] += text[begin:]
	return docs
}

func isJSON(text string) bool { return strings.HasPrefix(strings.TrimSpace(text), "{") }
