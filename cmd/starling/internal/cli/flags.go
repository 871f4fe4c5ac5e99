package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Flags are stored directly in the fields of the request. A new field of a request needs one flag and nothing else here.

func timeoutFlag(c *cobra.Command, timeout *string) {
	term.DurationFlag(c, timeout, "timeout", "5s", "how long the call may take")
}

func metadataFlag(c *cobra.Command, metadata *map[string]string) {
	pairsFlag(c, metadata, "metadata", "metadata `key=value` that is passed to the handlers, such as traceparent=…; repeatable")
}

func selectorFlags(c *cobra.Command, s *starlingv1.Selector) {
	f := c.Flags()
	f.StringSliceVar(&s.Nodes, "node", nil, "select only these `nodes`, by name or ID, separated by commas; repeatable")
	f.StringVar(&s.Zone, "zone", "", "select only members in this `zone`")
	f.StringVar(&s.Group, "group", "", "select only members of this `group`")
	f.StringVar(&s.Handler, "serving", "", "select only members with a handler for this `method`")
	pairsFlag(c, &s.Tags, "tag", "select only members with this tag, given as `key=value`; repeatable")
	f.Uint32Var(&s.Sample, "sample", 0, "select this `number` of members at random (0 selects all)")
	f.BoolVar(&s.ExcludeSelf, "except-self", false, "exclude the local node")
	completeFlag(c, "node", nodeNames)
	completeFlag(c, "serving", methodNames)
}

// pairsFlag adds a repeatable flag for pairs of a key and a value.
func pairsFlag(c *cobra.Command, pairs *map[string]string, name, usage string) {
	c.Flags().StringToStringVar(pairs, name, nil, usage)
	c.Flags().Lookup(name).DefValue = "" // without this, the help prints "(default [])"
}

// PayloadHelp is the end of the help of each command that has a PAYLOAD.
const PayloadHelp = `

PAYLOAD is text, @FILE to read a file, or @- to read standard input. A JSON object or array is sent with the
content type application/json, any other text as text/plain, and other data as application/octet-stream. A
number such as 1e3 is text. Use --content-type to choose another type.`

// PayloadFlag adds the flag --content-type. The result reads the PAYLOAD in args. Without an argument the payload is empty.
func PayloadFlag(c *cobra.Command) func(args []string) (*starlingv1.Payload, error) {
	contentType := c.Flags().String("content-type", "", "content `type` of the payload")
	return func(args []string) (*starlingv1.Payload, error) {
		if len(args) == 0 {
			return &starlingv1.Payload{ContentType: *contentType}, nil
		}
		data, err := []byte(args[0]), error(nil)
		if name, isFile := strings.CutPrefix(args[0], "@"); isFile && name == "-" {
			data, err = io.ReadAll(c.InOrStdin())
		} else if isFile {
			data, err = os.ReadFile(name)
		}
		if err != nil {
			return nil, fmt.Errorf("read the payload: %w", err)
		}
		p := &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: data}, ContentType: *contentType}
		switch {
		case *contentType != "":
		case isObjectOrArray(data):
			p.ContentType = "application/json"
		case utf8.Valid(data):
			p.ContentType = "text/plain; charset=utf-8"
		}
		return p, nil
	}
}

func isObjectOrArray(data []byte) bool {
	text := strings.TrimSpace(string(data))
	return (strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[")) && json.Valid(data)
}
