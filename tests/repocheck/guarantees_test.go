package repocheck

import (
	"go/ast"
	"regexp"
	"testing"
)

// guaranteeScenarios has a test of a whole cluster for each promise of docs/reference/guarantees.md, in their order.
var guaranteeScenarios = []string{
	"TestACallerThatIsCutOffGetsUnreachableForAllOthers",
	"TestACompleteStaticListKeepsACrashedNodeInTheResults",
	"TestARestartedNodeDoesNotRunACallThatIsReportedAsNotExecuted",
	"TestEachMessageArrivesOrIsReportedAsMissed",
	"TestASlowSubscriberSlowsDownOnlyItsTopicAndLosesNothing",
	"TestPurgesSurviveTheirCallerAndAnInstanceThatHangs",
	"TestACrashedNodeIsNamedUntilItIsForgotten",
	"TestNewNodesThatCannotReachTheOldOneNeverLookComplete",
	"TestNewNodesOnBothHalvesOfAPartitionGiveOneMajority",
	"TestSettingsAndCountersSurviveWhenAllNodesStop",
}

func TestEachGuaranteeHasAQuickScenario(t *testing.T) {
	promises := regexp.MustCompile(`(?m)^\d+\. `).FindAllString(read(t, "docs/reference/guarantees.md"), -1)
	if len(promises) != len(guaranteeScenarios) {
		t.Errorf("there are %d guarantees, but %d scenarios for them", len(promises), len(guaranteeScenarios))
	}

	isQuick := map[string]bool{}
	for _, s := range sources(t) {
		for _, decl := range s.ast.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && s.pkg == "cmd/starling/scenarios" {
				isQuick[f.Name.Name] = !isHeavy(f)
			}
		}
	}
	for i, name := range guaranteeScenarios {
		if !isQuick[name] {
			t.Errorf("%s, the scenario for guarantee %d, is missing or heavy", name, i+1)
		}
	}
}

func isHeavy(test *ast.FuncDecl) bool {
	for n := range ast.Preorder(test) {
		if sel, ok := n.(*ast.SelectorExpr); ok && sel.Sel.Name == "SkipHeavy" {
			return true
		}
	}
	return false
}
