package mutations

var (
	history     = property("overlay/internal/state/shared", "TestCopiesAreWhatTheHistorySays")
	sharedEntry = "overlay/internal/state/shared/entry.go"
	sharedLanes = "overlay/internal/state/shared/lanes.go"
	sharedDrop  = "overlay/internal/state/shared/drop.go"
	stateOrigin = "overlay/internal/state/origin.go"
	resumes     = test("overlay/internal/sim", "TestAClusterResumesWithWhatItsLastNodeHad")
)

var anyFaults = property("overlay/internal/state", "TestAllNodesShowTheSameAfterAnyFaults")

// state has mutations of the replicated state. Those of R1 to R4 are the planted faults of spec/State.tla.
var state = []mutation{
	{
		"R1", "an update is applied although an earlier one is missing", "overlay/internal/state/receive.go",
		"case u.After != r.Version:", "case u.After < r.Version:",
		anyFaults, "R1: ",
	},
	{
		"R1", "a pull keeps entries that the owner has deleted", "overlay/internal/state/receive.go",
		"deleted = append(deleted, key)", "_ = key",
		anyFaults, "R1: ",
	},
	{
		"R1", "a node responds to a pull between two updates", "overlay/internal/state/exchange.go",
		"if !s.sendAt.IsZero() {\n\t\ts.publish(now, out)", "if false {\n\t\ts.publish(now, out)",
		anyFaults, "R1: ",
	},
	{
		"R1", "a peer changes the entries that it forwards", "overlay/internal/state/receive.go",
		"|| sha256.Sum256(protocol.AppendHashes(hashes, m.Put)) != m.Head.Entries {", "{",
		test("overlay/internal/state", "TestAPeerCannotChangeWhatItForwards"), "",
	},
	{
		"R2", "an old response replaces a newer replica", "overlay/internal/state/receive.go",
		"case m.Head.Version <= r.Version, m.Base > r.Version:", "case m.Head.Version == r.Version, m.Base > r.Version:",
		anyFaults, "R2: ",
	},
	{
		"R2", "a hidden replica is deleted although it will be shown again", "overlay/internal/state/replica.go",
		"return m == nil || r.Incarnation < m.Entry.Incarnation ||", "return true || r.Incarnation < m.Entry.Incarnation ||",
		test("overlay/internal/state", "TestAHiddenReplicaThatWillBeShownAgainStays"), "",
	},
	{
		"R3", "an old replica is shown as soon as its owner returns", "overlay/internal/state/replica.go",
		"(r.visible || r.Incarnation >= m.Entry.Incarnation)", "r.Incarnation > 0",
		anyFaults, "R3: ",
	},
	{
		"R4", "an owner that returns sends no update", "overlay/internal/state/own.go",
		"if incarnation != s.incarnation && s.own.Version > 0 {", "if false {",
		anyFaults, "R4: ",
	},
	{
		"R4", "a response omits an entry", "overlay/internal/state/replica.go",
		"if e.version <= base {", "if e.version == base+1 {\n\t\t\tcontinue\n\t\t}\n\t\tif e.version <= base {",
		anyFaults, "R1: ",
	},
	{
		"R5", "replicas of other nodes have no limit", "overlay/internal/state/receive.go",
		"if !s.fits(r, grows) {", "if grows < 0 {",
		test("overlay/internal/state", "TestReplicasOfOtherNodesHaveALimit"), "R5: ",
	},
	{
		"R6", "a writer uses its clock although it has seen a newer value", "overlay/internal/state/shared/store.go",
		"stamp := max(s.now, newest(&e)+1)", "stamp := s.now",
		history, "R6: ",
	},
	{
		"R7", "a replacement is forgotten by the time of the replaced value", sharedEntry,
		"return r.At < old", "return r.Stamp < old",
		test("overlay/internal/state/shared", "TestAReplacementIsRememberedUntilItIsOldItself"), "R7: ",
	},
	{
		"R7", "an old deletion disappears before the values that have lost against it", sharedEntry,
		"if v := &e.Versions[i]; !v.Deleted || v.Expires >= old {\n\t\t\ti++\n\t\t}\n\t\te.Versions = e.Versions[:i:i]",
		"if e.Versions[i].Deleted {\n\t\t\te.Versions = slices.Concat(e.Versions[:i], e.Versions[i+1:])\n\t\t}",
		test("overlay/internal/state/shared", "TestAnOldDeletionTakesLostValuesAlong"), "R7: ",
	},
	{
		"R8", "a count is added to the combined sum, and stays", "overlay/internal/state/shared/counter.go",
		"|| c.Changed < combined", "",
		test("overlay/internal/state/shared", "TestACombinedCountIsNotCountedTwice"), "R8: ",
	},
	{
		"R8", "a process continues a count that others have combined", sharedLanes,
		"c.Writer != own.Writer || s.isIdle(c)", "c.Writer != own.Writer",
		test("overlay/internal/state/shared", "TestAnUpdateHasNoOldCounts"), "R8: ",
	},
	{
		"R9", "entries of other nodes have no limit", "overlay/internal/state/shared/store.go",
		"!s.fits(old, &e, s.mergeLimit(old, &e))", "false",
		property("overlay/internal/state/shared", "TestHostileEntriesBreakNothing"), "R9: ",
	},
	{
		"R10", "an expired value does not win over older ones any more", "overlay/internal/state/shared/expiry.go",
		"case v.LastWins:", "case false:",
		test("overlay/internal/state/shared", "TestAnExpiredValueStillWinsOverAnOlderOne"), "R10: ",
	},
	{
		"R10", "an expired counter continues with the next addition", "overlay/internal/state/shared/counter.go",
		"*e = endCounter(*e, end, stamp)", "_ = end",
		history, "R8: ",
	},
	{
		"R7", "a writer that does not fit into the list is forgotten", sharedEntry,
		"case isBelowFloor(other.Replaced, v):", "case false:",
		test("overlay/internal/state/shared", "TestADeletedValueDoesNotReturnAfterManyWriters"), "R7: ",
	},
	{
		"R8", "a process continues a count with the seal of an earlier generation", sharedLanes,
		"uint16(c.Changed) == sealedMark|own.Generation", "c.Changed&sealedMark != 0",
		test("overlay/internal/state/shared", "TestOnlyASealedCountIsContinued"), "R8: ",
	},
	{
		"R14", "a setting keeps the writers that are gone", "overlay/internal/state/shared/retire.go",
		"return without(all, isRetired)", "return all",
		test("overlay/internal/state/shared", "TestASettingDoesNotGrowWithTheProcessesThatWroteIt"), "",
	},
	{
		"R14", "a lane that arrives twice is spare twice", sharedLanes,
		" || lane.Moves <= l.moves[lane.Writer]", "",
		test("overlay/internal/state/shared", "TestACounterDoesNotGrowWhenProcessesAreReplaced"), "R14: ",
	},
	{
		"R15", "deleted keys count as entries", "overlay/internal/state/shared/memory.go",
		"return load{all: e.Size()}", "return load{e.Size(), e.Size()}",
		test("overlay/internal/state/shared", "TestADeletionMakesRoom"), "R15: ",
	},
	{
		"R16", "a node with a wrong clock combines counts", "overlay/internal/state/shared/clock.go",
		"if !h.trusted {", "if false {",
		test("overlay/internal/state/shared", "TestCopiesAreEqualAfterAWrongClockWasCorrected"), "R16: ",
	},
	{
		"R17", "a cluster forgets while it accepts old files", "overlay/internal/state/shared/clock.go",
		"if now.Before(s.pauseEnds) {", "if false {",
		resumes, "R17: ",
	},
	{
		"R17", "a file is merged although another one is much newer", stateOrigin,
		" && safeUntil >= s.Common.origin.Newest", " && safeUntil > 0",
		resumes, "R17: ",
	},
	{
		"R17", "a cluster that has run for long accepts old files", stateOrigin,
		"isSafe := now.Before(s.acceptsUntil()) && ", "isSafe := ",
		resumes, "R17: ",
	},
	{
		"R17", "a node without entries does not send its origin", "overlay/internal/state/exchange.go",
		" || s.hasOrigin", "",
		test("overlay/internal/sim", "TestAClusterWithoutEntriesRefusesAStaleFile"), "R17: ",
	},
	{
		"R17", "a seed does not wait for its cluster", "node/join.go",
		"!hadPeers || up >= life.ResetAfter", "!hadPeers || up >= 0",
		test("cmd/starling/scenarios", "TestALateSeedGivesItsClusterTimeToFindIt"), "",
	},
	{
		"R17", "a new node decides after its first peer", stateOrigin,
		"if !s.Common.IsSyncing() { //", "if true { //",
		test("overlay/internal/state", "TestANodeDecidesAboutItsOldFilesOnlyWhenItIsSynced"), "R17: ",
	},
	{
		"R17", "the empty file of a short start makes all others stale", "rpc/buckets/old.go",
		"if !wasYoung || c.hasAny(isOfUser) {", "if wasYoung || true {",
		test("cmd/starling/scenarios", "TestNodesWithoutEntriesDoNotKeepAClusterFromResuming"), "",
	},
	{
		"R18", "the counts of a dropped counter join the next one", sharedDrop,
		"			end = until", "			_ = until",
		property("overlay/internal/state/shared", "TestEachUseOfAKeyHasOnlyItsOwnAdditions"), "R18: ",
	},
	{
		"R18", "a count gets a keep later, and is dropped", "overlay/internal/state/shared/counter.go",
		" && (c.Expires > 0 || w.Keep == 0)", "",
		test("overlay/internal/state/shared", "TestACounterIsKeptIfAnotherCopyMayNeverExpire"), "R10: ",
	},
	{
		"R18", "a combined count begins another counter", sharedDrop,
		"return max(c.Expires, c.Changed)", "return c.Expires",
		test("overlay/internal/state/shared", "TestACombinedCountEndsNoCountOfItsOwnCounter"), "R8: ",
	},
	{
		"R1", "a signature for one group is valid in another one", "overlay/protocol/group.go",
		"&GroupHead{Group: group, Head: h}", "&GroupHead{Head: h}",
		test("overlay/wire", "TestEntriesNeedTheSignatureOfTheirOwner"), "",
	},
	{
		"R4", "no node takes over the part of the ring of a crashed one", "overlay/internal/state/groups.go",
		"if why != protocol.DialLocal {", "if false {",
		test("overlay/internal/sim", "TestUpdatesPassANodeThatHasFailed"), "R4: ",
	},
	{
		"R11", "the ring has all members", "overlay/internal/state/group.go",
		"othersIn(members.Roster(), g.name)", `othersIn(members.Roster(), "")`,
		test("overlay/internal/sim", "TestAWriteInAGroupNeedsOneMessageForEachOfItsNodes"), "R11: ",
	},
	{
		"R11", "a shared entry is accepted in another group", "overlay/internal/state/shared.go",
		"protocol.GroupOfKey(key) != s.cfg.Group", "false",
		test("overlay/internal/sim", "TestEntriesOfAGroupAreNotAcceptedAmongThoseForAllNodes"), "R11: ",
	},
	{
		"R11", "an owned entry is shown in another group", "overlay/internal/state/state.go",
		"protocol.GroupOfKey(c.Key) != s.cfg.Group", "false",
		test("overlay/internal/sim", "TestEntriesOfAGroupAreNotAcceptedAmongThoseForAllNodes"), "R11: ",
	},
	{
		"R12", "a second copy of a response completes the pull", "overlay/internal/state/exchange.go",
		`case m.Next != "":`, "case false:",
		property("overlay/internal/state", "TestANewNodeIsSyncingUntilItHasAllEntries"), "R12: ",
	},
	{
		"R12", "a pull from another new node is enough", "overlay/internal/state/sync.go",
		" && !l.partial", "",
		test("overlay/internal/state", "TestANewNodeDoesNotTrustAnotherNewNode"), "R12: ",
	},
	{
		"R12", "a node is synced without its groups", "overlay/internal/core/route.go",
		"c.synced == c.state.Len()", "c.synced == 1",
		test("overlay/internal/sim", "TestEntriesOfAGroupSurviveWhenAllItsNodesAreReplaced"), "R12: ",
	},
	{
		"R13", "a leaving node does not wait for a confirmation", "overlay/internal/core/leave.go",
		" && !c.state.IsHandingOver()", "",
		test("cmd/starling/scenarios", "TestALeavingNodeHandsOverWhatOnlyItHas"), "R13: ",
	},
}
