package protocol

import (
	"fmt"
	"strings"
)

// Only the previous release needs this file. Its sidecars state three facts in words alone, and read them in ours.

// PreviousCause returns CodeDenied, CodeRouteRefused or CodePartlyReplied if a result of the previous release has the
// words for it, and otherwise an empty string. verdict is the text of a Verdict.
func PreviousCause(verdict, reason string) string {
	isRejected := verdict == Rejected.String()
	switch {
	case isRejected && strings.HasPrefix(reason, "the route "):
		return CodeRouteRefused
	case isRejected && strings.Contains(reason, "because of api.rules"):
		return CodeDenied
	case verdict == AppError.String(): // its reason is the application's
		return ""
	}
	_, counts, _ := strings.CutLast(reason, " (")
	if !strings.HasSuffix(counts, " applications failed)") {
		return ""
	}
	var failed, asked int
	if _, err := fmt.Sscanf(counts, "%d of %d", &failed, &asked); err != nil || failed >= asked {
		return ""
	}
	return CodePartlyReplied
}
