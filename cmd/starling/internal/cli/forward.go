package cli

import (
	"maps"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/extras/forward"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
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
			return term.Usagef("invalid value for --path: %v", err) // a query can have a secret
		}
		all := map[string]string{forward.VerbKey: strings.ToUpper(*verb), forward.PathKey: *path}
		for _, header := range *headers {
			name, value, ok := strings.Cut(header, ":")
			if !ok || name == "" {
				return term.Usagef("invalid value for --header: write \"Name: value\"")
			}
			key := forward.HeaderKey + strings.ToLower(name)
			value = strings.TrimSpace(value)
			if all[key] != "" && value != "" {
				all[key] += ", "
			}
			all[key] += value
		}
		maps.DeleteFunc(all, func(_, value string) bool { return value == "" })
		maps.Copy(all, *metadata)
		*metadata = all
		return run(c, args)
	}
}

// checkRoutes refuses a request that only a route could read if the method has none. It also names each --header that
// no route of the method passes.
func checkRoutes(c *cobra.Command, sidecar API, method string, metadata map[string]string) error {
	headers, _ := c.Flags().GetStringArray("header") // httpFlags has added it
	isPacked := forward.IsPacked(metadata)
	if method == "" && isPacked { // a topic has no routes
		return term.Usagef("%s", forward.WhyNotForHandlers)
	}
	if method == "" || (len(headers) == 0 && !isPacked) {
		return nil
	}
	serving := &starlingv1.ListMembersRequest{Select: &starlingv1.Selector{Handler: method}}
	list, err := sidecar.ListMembers(c.Context(), serving)
	if err != nil {
		return nil //nolint:nilerr // the call reports it
	}
	var groups []string
	for _, m := range list.GetMembers() {
		groups = append(groups, m.GetGroups()...)
	}
	offer := forward.OfferOf(groups, method)
	if isPacked && !offer.Forwarded {
		return term.Usagef("%s", forward.WhyNotForHandlers)
	}
	for _, header := range headers {
		name, _, _ := strings.Cut(header, ":")
		switch key := strings.ToLower(name); {
		case offer.Passes(key):
		case key == "content-type":
			warn(c, "the header Content-Type is ignored; set the type of the payload with --content-type")
		case offer.Forwarded && !forward.IsIncidental(key):
			term.Fprintf(c.ErrOrStderr(), "warning: the routes drop the header %s, or replace it; see pass_headers\n", name)
		}
	}
	return nil
}
