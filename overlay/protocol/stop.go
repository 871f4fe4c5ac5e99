package protocol

import "slices"

// The groups in which a node that stops announces what becomes of its application. Unlike a tag, applications cannot
// publish them.
const (
	// EndedGroup is published by a sidecar that leaves when its instance no longer serves users.
	EndedGroup = "starling.forward::ended"
	// ExitedGroup is published by `starling run` after its application has exited on request. EndedGroup does not prove
	// that, because a drain or a closed connection also causes it.
	ExitedGroup = "starling.forward::exited"
	// ReturnsGroup is published by a sidecar that is about to stop while an application goes on, as in an upgrade, if
	// that serves a method with a recovery.
	ReturnsGroup = "starling.forward::returns"
	// RestartsGroup is the same for any other application.
	RestartsGroup = "starling.forward::restarts"
)

// WordsOfStop returns the end of a refusal with CodeLeaving. It repeats the node's groups, because a refusal can
// overtake the entry.
func WordsOfStop(groups []string) string {
	switch {
	case slices.Contains(groups, ExitedGroup):
		return WordsExited
	case slices.Contains(groups, EndedGroup):
		return ""
	case slices.Contains(groups, ReturnsGroup), slices.Contains(groups, RestartsGroup):
		return WordsStillRuns
	default:
		return ""
	}
}
