package cli

import (
	"encoding/csv"
	"fmt"
	"strings"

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
	f.StringSliceVar(&s.Nodes, "node", nil,
		"select only these `nodes`, by name or ID, separated by commas; repeatable; an empty list selects all")
	f.StringVar(&s.Zone, "zone", "", "select only members in this `zone`")
	f.StringVar(&s.Group, "group", "", "select only members of this `group`")
	f.StringVar(&s.Handler, "serving", "", "select only members with a handler for this `method`")
	pairsFlag(c, &s.Tags, "tag", "select only members with this tag, given as `key=value`; repeatable")
	f.StringVar(&s.Workload, "workload", "", "select only the pods of this `workload`, such as cart or statefulset/db")
	pairsFlag(c, &s.Labels, "label", "select only instances with this pod label, given as `key=value`; repeatable")
	f.Uint32Var(&s.Sample, "sample", 0, "select this `number` of members at random (0 selects all)")
	f.BoolVar(&s.ExcludeSelf, "except-self", false, "exclude the local node")
	completeFlag(c, "node", nodeNames)
	completeFlag(c, "serving", methodNames)
}

// warnOfEmptySelectors is for a command that selects nodes. In a script, an empty variable usually means no node.
func warnOfEmptySelectors(c *cobra.Command) {
	if nodes, _ := c.Flags().GetStringSlice("node"); c.Flags().Changed("node") && len(nodes) == 0 {
		warn(c, "an empty list in --node selects all nodes")
	}
	for _, name := range []string{"zone", "group", "serving", "workload"} {
		if value, _ := c.Flags().GetString(name); value == "" {
			warnIfSet(c, name, "because it is empty, so it excludes no node")
		}
	}
}

// warnIfSet reports a flag that has no effect.
func warnIfSet(c *cobra.Command, name, why string) {
	if c.Flags().Changed(name) {
		warn(c, "--"+name+" is ignored "+why)
	}
}

func warn(c *cobra.Command, text string) {
	term.Fprintf(c.ErrOrStderr(), "starling: warning: %s\n", text)
}

func requireFlag(c *cobra.Command, s *starlingv1.Selector) {
	c.Flags().StringVar(&s.Require, "require", "", "which `instances` must succeed: members (the default), serving (only those that serve "+
		"users), or all (also starting ones that have not joined)")
}

// pairsFlag adds a repeatable flag for pairs of a key and a value.
func pairsFlag(c *cobra.Command, pairs *map[string]string, name, usage string) {
	c.Flags().Var((*pairsValue)(pairs), name, usage)
}

// pairsValue replaces the type of package pflag, which removes the last quote from a pair such as etag="7".
type pairsValue map[string]string

func (p *pairsValue) Set(text string) error {
	pairs, err := splitPairs(text)
	if err != nil {
		return err
	}
	if *p == nil {
		*p = pairsValue{}
	}
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return fmt.Errorf("%s must be formatted as key=value", pair)
		}
		(*p)[key] = value
	}
	return nil
}

// splitPairs reads a single pair as it is, and several pairs as a line of CSV, in which quotes enclose a whole pair.
func splitPairs(text string) ([]string, error) {
	isQuoted := strings.HasPrefix(text, `"`)
	switch {
	case strings.Count(text, "=") > 1 && (isQuoted || strings.Contains(text, ",")):
		return csv.NewReader(strings.NewReader(text)).Read()
	case isQuoted:
		return []string{strings.Trim(text, `"`)}, nil
	default:
		return []string{text}, nil
	}
}

// String returns the default for the help.
func (*pairsValue) String() string { return "" }

func (*pairsValue) Type() string { return "stringToString" }
