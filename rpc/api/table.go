package api

import (
	"fmt"

	"github.com/starlingmesh/starling/internal/base/human"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// ResultColumns are the headings of a table of results.
var ResultColumns = []string{"NODE", "VERDICT", "EXECUTED", "STAGE", "TIME", "REPLY OR REASON"}

// ResultRow returns the cells of a result for ResultColumns.
func ResultRow(v *starlingv1.NodeVerdict) []string {
	elapsed := human.Duration(v.GetElapsedSeconds())
	return []string{v.GetName(), v.GetVerdict(), v.GetExecuted(), v.GetStage(), elapsed, DescribeResult(v)}
}

// AlignResult returns a line of a table that is printed before all of its rows are known.
func AlignResult(row []string) string {
	return fmt.Sprintf("%-20s  %-13s  %-8s  %-8s  %-6s  %s", row[0], row[1], row[2], row[3], row[4], row[5])
}
