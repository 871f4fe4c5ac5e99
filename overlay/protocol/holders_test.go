package protocol

import "testing"

func TestAMemberThatTheRosterLacksHasNoSuccessor(t *testing.T) {
	forgotten := &Member{Entry: &Entry{Addrs: []string{"10.0.0.1:7827"}}, Status: StatusDown}
	if HoldersOf(&Roster{}).HasReplaced(forgotten) {
		t.Error("it was replaced")
	}
}
