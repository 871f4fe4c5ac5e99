package cli

import (
	"maps"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/forward"
)

// httpFlags adds the flags that describe the request to a forwarded method. They are added to the metadata when the command runs. Call it
// after RunE was set.
func httpFlags(c *cobra.Command, metadata *map[string]string) {
	f := c.Flags()
	verb := f.String("verb", "", "for a forwarded method: the HTTP `verb` (default: the first one of the route)")
	path := f.String("path", "", "for a forwarded method: the `path` and query that are appended to the URL of the route")
	headers := f.StringArray("header", nil, "for a forwarded method: a `header` from pass_headers of the route, as \"Name: value\"; repeatable")
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := forward.CheckPath(*path); err != nil {
			return term.Usagef("invalid value %q for --path: %v", *path, err)
		}
		all := map[string]string{forward.VerbKey: strings.ToUpper(*verb), forward.PathKey: *path}
		for _, header := range *headers {
			name, value, ok := strings.Cut(header, ":")
			if !ok || name == "" {
				return term.Usagef("invalid value for --header: write \"Name: value\"")
			}
			all[forward.HeaderKey+strings.ToLower(name)] = strings.TrimSpace(value)
		}
		maps.DeleteFunc(all, func(_, value string) bool { return value == "" })
		maps.Copy(all, *metadata)
		*metadata = all
		return run(c, args)
	}
}
