package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/internal/base/human"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// explainMember is `starling members --why NAME`.
func explainMember(c *cobra.Command, admin, about, format string) error {
	service, err := findAdmin(c.Context(), admin, c.Flag("socket").Value.String())
	if err != nil {
		return err
	}
	e, err := service.Evidence(c.Context(), &starlingv1.EvidenceRequest{About: about})
	switch {
	case err != nil:
		return err
	case format == "json":
		return WriteJSON(c.OutOrStdout(), e, false)
	}
	printEvidence(c.OutOrStdout(), e)
	return nil
}

func printEvidence(w io.Writer, e *starlingv1.EvidenceResponse) {
	for _, m := range e.GetMembers() {
		printMemberEvidence(w, m)
	}
	fmt.Fprintln(w)
	local := func(m *starlingv1.MemberEvidence) bool { return m.GetMember().GetSelf() }
	if len(e.GetCandidates()) == 0 && !slices.ContainsFunc(e.GetMembers(), local) {
		fmt.Fprintln(w, "no discovery source of this node lists its address; other members reported it")
	}
	for _, c := range e.GetCandidates() {
		term.Fprintf(w, "discovery found the address %s: %s\n", strings.Join(c.GetAddresses(), " "), c.GetReason())
		t := term.NewTable("source", "result", "first seen", "last seen")
		for _, l := range c.GetListings() {
			result := "lists " + strings.Join(l.GetAddresses(), " ")
			if l.GetWithdrawn() != nil {
				result = "no longer listed since " + human.Ago(l.GetWithdrawn())
			}
			t.Row(l.GetSource(), result, human.Ago(l.GetSince()), human.Ago(l.GetLast()))
		}
		t.Write(w)
	}
}

func printMemberEvidence(w io.Writer, e *starlingv1.MemberEvidence) {
	m, atLeast := e.GetMember(), ""
	if e.GetHeard() == nil && m.GetStatus() != "alive" { // it can be down for longer than the local sidecar has run
		atLeast = "at least "
	}
	term.Fprintf(w, "%s (%s) has been %s for %s%s\n", m.GetName(), shortID(m.GetNodeId()), m.GetStatus(), atLeast, human.Since(e.GetSince()))
	row := func(what, text string) {
		if text != "" {
			term.Fprintf(w, "  %-17s %s\n", what, text)
		}
	}
	row("reason", e.GetReason())
	address := strings.Join(m.GetAddresses(), " ")
	if m.GetZone() != "" {
		address += ", zone " + m.GetZone()
	}
	row("address", address)
	row("published state", fmt.Sprintf("incarnation %.0f, version %d", m.GetIncarnation(), e.GetVersion()))
	switch {
	case m.GetSelf():
		row("last contact", "this is the local node")
	case m.GetLinked():
		row("last contact", "connected now; the connection is checked by pings")
	case e.GetHeard() == nil:
		row("last contact", "not a peer in the overlay; other members report its state")
	default:
		row("last contact", human.Ago(e.GetHeard()))
	}
	row("reported down by", strings.Join(e.GetReportedDownBy(), ", "))
	row("reported alive by", strings.Join(e.GetReportedAliveBy(), ", "))
}
