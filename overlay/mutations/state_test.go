package mutations

var (
	history     = property("overlay/state/shared", "TestCopiesAreWhatTheHistorySays")
	sharedEntry = "overlay/state/shared/entry.go"
)

var anyFaults = property("overlay/state", "TestAllNodesShowTheSameAfterAnyFaults")

// state has mutations of the replicated state. Those of R1 to R4 are the planted faults of spec/State.tla.
var state = []mutation{
	{
		"R1", "an update is applied although an earlier one is missing", "overlay/state/receive.go",
		"case u.After != r.Version:", "case u.After < r.Version:",
		anyFaults, "R1: ",
	},
	{
		"R1", "a pull keeps entries that the owner has deleted", "overlay/state/receive.go",
		"deleted = append(deleted, key)", "_ = key",
		anyFaults, "R1: ",
	},
	{
		"R1", "a node responds to a pull between two updates", "overlay/state/exchange.go",
		"if !s.sendAt.IsZero() {\n\t\ts.publish(now, out)", "if false {\n\t\ts.publish(now, out)",
		anyFaults, "R1: ",
	},
	{
		"R1", "a peer changes the entries that it forwards", "overlay/state/receive.go",
		"|| sha256.Sum256(protocol.AppendHashes(hashes, m.Put)) != m.Head.Entries {", "{",
		test("overlay/state", "TestAPeerCannotChangeWhatItForwards"), "",
	},
	{
		"R2", "an old response replaces a newer replica", "overlay/state/receive.go",
		"case m.Head.Version <= r.Version, m.Base > r.Version:", "case m.Head.Version == r.Version, m.Base > r.Version:",
		anyFaults, "R2: ",
	},
	{
		"R2", "a hidden replica is deleted although it will be shown again", "overlay/state/replica.go",
		"return m == nil || r.Incarnation < m.Entry.Incarnation ||", "return true || r.Incarnation < m.Entry.Incarnation ||",
		test("overlay/state", "TestAHiddenReplicaThatWillBeShownAgainStays"), "",
	},
	{
		"R3", "an old replica is shown as soon as its owner returns", "overlay/state/replica.go",
		"(r.visible || r.Incarnation >= m.Entry.Incarnation)", "r.Incarnation > 0",
		anyFaults, "R3: ",
	},
	{
		"R4", "an owner that returns sends no update", "overlay/state/own.go",
		"if incarnation != s.incarnation && s.own.Version > 0 {", "if false {",
		anyFaults, "R4: ",
	},
	{
		"R4", "a response omits an entry", "overlay/state/replica.go",
		"if e.version <= base {", "if e.version == base+1 {\n\t\t\tcontinue\n\t\t}\n\t\tif e.version <= base {",
		anyFaults, "R1: ",
	},
	{
		"R5", "replicas of other nodes have no limit", "overlay/state/receive.go",
		"if !s.fits(r, grows) {", "if grows < 0 {",
		test("overlay/state", "TestReplicasOfOtherNodesHaveALimit"), "R5: ",
	},
	{
		"R6", "a writer uses its clock although it has seen a newer value", "overlay/state/shared/store.go",
		"stamp := max(s.now, newest(&e)+1)", "stamp := s.now",
		history, "R6: ",
	},
	{
		"R7", "a replacement is forgotten by the time of the replaced value", sharedEntry,
		"return r.At < old", "return r.Stamp < old",
		history, "R7: ",
	},
	{
		"R7", "an old deletion disappears before the values that have lost against it", sharedEntry,
		"if v := &e.Versions[i]; !v.Deleted || v.Expires >= old {\n\t\t\ti++\n\t\t}\n\t\te.Versions = e.Versions[:i:i]",
		"if e.Versions[i].Deleted {\n\t\t\te.Versions = slices.Concat(e.Versions[:i], e.Versions[i+1:])\n\t\t}",
		test("overlay/state/shared", "TestAnOldDeletionTakesLostValuesAlong"), "R7: ",
	},
	{
		"R8", "a count is added to the combined sum, and stays", "overlay/state/shared/counter.go",
		"|| c.Changed < combined", "",
		test("overlay/state/shared", "TestACombinedCountIsNotCountedTwice"), "R8: ",
	},
	{
		"R8", "a process continues a count that others have combined", "overlay/state/shared/counter.go",
		"c.Writer == n.Writer && c.Changed >= since", "c.Writer == n.Writer",
		test("overlay/state/shared", "TestAnAdditionAfterABreakIsNotCountedTwice"), "R8: ",
	},
	{
		"R9", "entries of other nodes have no limit", "overlay/state/shared/store.go",
		"!s.fits(old, &e, s.cfg.MergedBytes())", "false",
		property("overlay/state/shared", "TestHostileEntriesBreakNothing"), "R9: ",
	},
	{
		"R10", "an expired value does not win over older ones any more", "overlay/state/shared/expiry.go",
		"case v.LastWins:", "case false:",
		test("overlay/state/shared", "TestAnExpiredValueStillWinsOverAnOlderOne"), "R10: ",
	},
	{
		"R10", "an expired counter continues with the next addition", "overlay/state/shared/store.go",
		"e = endCounter(e, end, stamp)", "_ = end",
		history, "R8: ",
	},
	{
		"R1", "a signature for one group is valid in another one", "overlay/protocol/group.go",
		"&GroupHead{Group: group, Head: h}", "&GroupHead{Head: h}",
		test("overlay/statement", "TestEntriesNeedTheSignatureOfTheirOwner"), "",
	},
	{
		"R4", "no node takes over the part of the ring of a crashed one", "overlay/state/groups/groups.go",
		"if why != protocol.DialLocal {", "if false {",
		test("overlay/sim", "TestUpdatesPassANodeThatHasFailed"), "R4: ",
	},
	{
		"R11", "the ring has all members", "overlay/state/groups/group.go",
		"!in || e.ID == g.self", "in && e.ID == g.self",
		test("overlay/sim", "TestAWriteInAGroupNeedsOneMessageForEachOfItsNodes"), "R11: ",
	},
	{
		"R11", "a shared entry is accepted in another group", "overlay/state/shared.go",
		"protocol.GroupOfKey(key) != s.cfg.Group", "false",
		test("overlay/sim", "TestEntriesOfAGroupAreNotAcceptedAmongThoseForAllNodes"), "R11: ",
	},
	{
		"R11", "an owned entry is shown in another group", "overlay/state/state.go",
		"protocol.GroupOfKey(c.Key) != s.cfg.Group", "false",
		test("overlay/sim", "TestEntriesOfAGroupAreNotAcceptedAmongThoseForAllNodes"), "R11: ",
	},
	{
		"R12", "a second copy of a response completes the pull", "overlay/state/exchange.go",
		`case m.Next != "":`, "case false:",
		property("overlay/state", "TestANewNodeIsSyncingUntilItHasAllEntries"), "R12: ",
	},
	{
		"R12", "a pull from another new node is enough", "overlay/state/sync.go",
		" && !l.partial", "",
		test("overlay/sim", "TestEntriesOfAGroupSurviveWhenAllItsNodesAreReplaced"), "R12: ",
	},
	{
		"R12", "a node is synced without its groups", "overlay/core/route.go",
		"c.synced == c.state.Len()", "c.synced == 1",
		test("overlay/sim", "TestEntriesOfAGroupSurviveWhenAllItsNodesAreReplaced"), "R12: ",
	},
}
