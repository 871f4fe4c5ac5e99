package mutations

// recovery has mutations of the holds and marks of package recovery.
var recovery = []mutation{
	{
		"K1", "kept requests have no hold", "internal/recovery/hold.go",
		"d.owed() > 0 || ", "",
		test("internal/recovery", "TestNoMissIsLostUnderRandomFaults"), "",
	},
	{
		"K1", "an open call has no hold", "internal/recovery/hold.go",
		"len(d.slow) > 0 || ", "",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "a hold ends before the state has its mark", "internal/recovery/hold.go",
		"d.isLeftOpen || m.isUnshared(d.Key)", "d.isLeftOpen",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "a node that stops drops its deferred misses", "internal/recovery/hold.go",
		"d.isLeftOpen = true", "",
		test("internal/recovery", "TestARemovedInstanceCostsNoWriteAndLosesNoMiss"), "",
	},
	{
		"K1", "a later miss gets no new value", "internal/recovery/hold.go",
		"return d.isDirty &&", "return false &&",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "a new instance waits for the next regular write", "internal/recovery/hold.go",
		"h.lacksDebt() || m.isStopping", "m.isStopping",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "a write overtakes an earlier one", "internal/recovery/hold.go",
		"h.writing != nil || !h.isOutdated()", "!h.isOutdated()",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "a refused value is not written again", "internal/recovery/hold.go",
		"d.isDirty || isRefused", "d.isDirty",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "a list drops a debt before its new hold has it", "internal/recovery/hold.go",
		" || m.holdsMovedDebt(h):", ":",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "a list stays when an older sidecar joins", "internal/recovery/hold.go",
		" && (mayList || len(d.hold.debts) == 0)", "",
		test("internal/recovery", "TestAnOlderSidecarGetsOnlyHoldsThatItCanRead"), "",
	},
	{
		"K1", "an older sidecar gets a new list", "internal/recovery/hold.go",
		"mayList && isAlike", "isAlike",
		test("internal/recovery", "TestAnOlderSidecarGetsOnlyHoldsThatItCanRead"), "",
	},
	{
		"K1", "a list has several recoveries", "internal/recovery/hold.go",
		" && h.debts[0].Recovery == d.Recovery", "",
		test("internal/recovery", "TestAListHasOneRecoveryAndFitsIntoTheState"), "",
	},
	{
		"K1", "a list has no limit", "internal/recovery/hold.go",
		" && h.nameBytes < listBytesMax", "",
		test("internal/recovery", "TestAListHasOneRecoveryAndFitsIntoTheState"), "",
	},
	{
		"K1", "a holder does not open a closed hold again", "internal/recovery/adopt.go",
		"own.stored = nil", "",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K2", "a new value of a hold is ignored", "internal/recovery/adopt.go",
		" || known.id != open.id", "",
		test("internal/recovery", "TestAHoldCausesNoNeedlessFlush"), "",
	},
	{
		"K1", "the adoption of one part closes a list", "internal/recovery/adopt.go",
		"len(h.waiting) == 0", "len(h.waiting) < len(h.instances)",
		test("internal/recovery", "TestNoMissIsLostUnderRandomFaults"), "",
	},
	{
		"K1", "a hold is closed before the state has its marks", "internal/recovery/adopt.go",
		"return m.isUnshared(h.keyOf(instance))", "return false",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "an adopter closes values that it has not read", "internal/recovery/adopt.go",
		"Stamp: read.Stamp}", "Stamp: read.Stamp * 2}",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "a node that stops adopts nothing", "internal/recovery/adopt.go",
		"m.adoptsAtOnce(holder) || ", "",
		test("internal/recovery", "TestAnOlderSidecarGetsOnlyHoldsThatItCanRead"), "",
	},
	{
		"K1", "the last node does not save the holds of others", "internal/recovery/sharing.go",
		"m.unsharedHolds()...", "[]Mark{}...",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "a miss stays deferred when the state has no mark", "internal/recovery/sharing.go",
		" && k.storedMark.covers(k.Mark)", "",
		test("internal/recovery", "TestARemovedInstanceCostsNoWriteAndLosesNoMiss"), "",
	},
	{
		"K1", "a request is merged with one on its way", "internal/recovery/debt.go",
		"delete(d.isWaiting, request.id)", "",
		test("internal/recovery", "TestOnlyBytesAndAgeLimitKeptRequests"), "",
	},
	{
		"K2", "a refused end counts as written", "internal/recovery/hold.go",
		"if !isRefused {", "if true {",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K2", "a list does not shrink", "internal/recovery/hold.go",
		"len(h.stored) > len(h.debts)", "(len(h.stored) > 0 && len(h.debts) == 0)",
		test("internal/recovery", "TestAHoldCausesNoNeedlessFlush"), "",
	},
	{
		"K2", "a node that stops keeps its hold", "internal/recovery/hold.go",
		"!m.isStopping && ", "",
		test("internal/recovery", "TestAHoldCausesNoNeedlessFlush"), "",
	},
	{
		"K2", "a node that stops closes its hold late", "internal/recovery/hold.go",
		"h.lacksDebt() || m.isStopping", "h.lacksDebt()",
		test("internal/recovery", "TestAHoldCausesNoNeedlessFlush"), "",
	},
	{
		"K2", "a part is adopted twice", "internal/recovery/adopt.go",
		"if m.isAdopted(h, instance) {", "if false {",
		test("internal/recovery", "TestAHoldCausesNoNeedlessFlush"), "",
	},
	{
		"K2", "an instance adopts the whole list", "internal/recovery/adopt.go",
		"isOwn := instance == m.self.Name", "isOwn := slices.Contains(h.instances, m.self.Name)",
		test("internal/recovery", "TestAHoldCausesNoNeedlessFlush"), "",
	},
	{
		"K2", "a node that is cut off adopts soon", "internal/recovery/adopt.go",
		"KeptFor + turn", "DeliverWithin + turn",
		test("internal/recovery", "TestAHoldCausesNoNeedlessFlush"), "",
	},
	{
		"K2", "the end of a partition looks like a lost caller", "internal/recovery/adopt.go",
		"return quietMax", "return quietFor",
		test("internal/recovery", "TestAHoldCausesNoNeedlessFlush"), "",
	},
	{
		"K2", "short absences of a holder add up", "internal/recovery/adopt.go",
		"h.goneSince = time.Time{}", "",
		test("internal/recovery", "TestAHoldCausesNoNeedlessFlush"), "",
	},
	{
		"K2", "an instance adopts just after its recovery has begun", "internal/recovery/adopt.go",
		"return 0 // a recovery", "return 2 * quietFor // a recovery",
		test("internal/recovery", "TestARemovedInstanceCostsNoWriteAndLosesNoMiss"), "",
	},
	{
		"K3", "each slow call opens the hold again", "internal/recovery/hold.go",
		"now.Sub(d.newsAt) < quietFor", "false",
		test("internal/recovery", "TestSlowCallsCostFewWritesHoweverManyInstancesAreSlow"), "",
	},
	{
		"K3", "each slow call writes a new value", "internal/recovery/hold.go",
		"sinceWrite >= quietFor", "true",
		test("internal/recovery", "TestSlowCallsCostFewWritesHoweverManyInstancesAreSlow"), "",
	},
	{
		"K3", "a refused write is repeated at once", "internal/recovery/hold.go",
		"sinceWrite >= recountEvery", "true",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K3", "keys are not used again", "internal/recovery/hold.go",
		"unused = h\n", "",
		test("internal/recovery", "TestSlowCallsCostFewWritesHoweverManyInstancesAreSlow"), "",
	},
	{
		"K3", "each miss of a removed instance renews its hold", "internal/recovery/hold.go",
		"d.standing != Removed", "true",
		test("internal/recovery", "TestARemovedInstanceCostsNoWriteAndLosesNoMiss"), "",
	},
	{
		"K3", "each miss of a removed instance renews its mark", "internal/recovery/sharing.go",
		"k.standing == Removed || ", "",
		test("internal/recovery", "TestARemovedInstanceCostsNoWriteAndLosesNoMiss"), "",
	},
	{
		"K3", "a removed instance with a mark gets a hold", "internal/recovery/debt.go",
		"standing == Removed &&", "false &&",
		test("internal/recovery", "TestARemovedInstanceCostsNoWriteAndLosesNoMiss"), "",
	},
	{
		"K3", "each caller marks a new instance", "internal/recovery/arrivals.go",
		"wait == 0 ||", "true ||",
		test("internal/recovery", "TestANewInstanceCostsFewWritesHoweverManyNodesHaveCalled"), "",
	},
	{
		"K1", "only the newest sibling of a hold is read", "internal/recovery/adopt.go",
		"range e.Versions {", "range e.Versions[:min(1, len(e.Versions))] {",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "an adoption forgets that a call was for all workers", "internal/recovery/adopt.go",
		"missed.Why = whyLost", "missed.Why, missed.IsForAll = whyLost, false",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "holds expire after two minutes", "internal/recovery/hold.go",
		"Keep: KeepFor", "Keep: 2 * time.Minute",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "a new hold is not saved at once", "internal/recovery/hold.go",
		", IsNew: h.lacksDebt()", "",
		test("internal/recovery", "TestAHoldLosesNoMiss"), "",
	},
	{
		"K1", "pods and other instances share a list", "internal/recovery/hold.go",
		" && h.debts[0].IsPod == d.IsPod", "",
		test("internal/recovery", "TestAnAdoptionTakesOnlyPodsForPods"), "",
	},
	{
		"K1", "a node that stops does not save its deferred misses", "internal/recovery/sharing.go",
		"isShared && d.isLeftOpen", "false && d.isLeftOpen",
		test("internal/recovery", "TestARemovedInstanceCostsNoWriteAndLosesNoMiss"), "",
	},
	{
		"K1", "postponed misses have no hold", "internal/recovery/hold.go",
		" || m.hasPostponed(d)", "",
		test("internal/recovery", "TestAPostponedMissIsNotLost"), "",
	},
	{
		"K1", "a node that stops drops its postponed misses", "internal/recovery/sharing.go",
		"m.await(d.postponed)", "",
		test("internal/recovery", "TestAPostponedMissIsNotLost"), "",
	},
	{
		"K1", "a mark makes up for later misses", "internal/recovery/arrivals.go",
		" && k.openedAt.After(a.missedAt)", "",
		test("internal/recovery", "TestAPostponedMissIsNotLost"), "",
	},
	{
		"K1", "a further postponed miss counts as made up for", "internal/recovery/crowd.go",
		"d.isMadeUpFor = false", "",
		test("internal/recovery", "TestAPostponedMissIsNotLost"), "",
	},
	{
		"K1", "an overload delays adoptions without limit", "internal/recovery/adopt.go",
		"h.seenAt), behindMax)", "h.seenAt), KeepFor)",
		test("internal/recovery", "TestANodeThatIsBehindDelaysOnlyDoubtfulAdoptions"), "",
	},
	{
		"K2", "a node that is behind adopts as soon as others", "internal/recovery/adopt.go",
		"goneFor - h.behindFor", "goneFor",
		test("internal/recovery", "TestANodeThatIsBehindDelaysOnlyDoubtfulAdoptions"), "",
	},
	{
		"K2", "a stop in an overload adopts the hold of a late caller", "internal/recovery/adopt.go",
		"m.isBehind && holder != nil", "false && holder != nil",
		test("internal/recovery", "TestANodeThatIsBehindDelaysOnlyDoubtfulAdoptions"), "",
	},
	{
		"K2", "no node merges two ends of a mark", "internal/recovery/machine.go",
		"if k.hasSiblings() {", "if false {",
		test("internal/recovery", "TestTwoEndsOfAMarkAreMergedThoughItsInstanceNeverSawItOpen"), "",
	},
	{
		"K3", "each caller writes the mark of an absent instance", "internal/recovery/crowd.go",
		"return isCrowd &&", "return false && isCrowd &&",
		test("internal/recovery", "TestACrowdOfCallersSharesTheMarksOfAbsentInstances"), "",
	},
	{
		"K3", "each caller writes the mark of an instance that returns", "internal/recovery/crowd.go",
		"waveAfter(ahead)", "waveAfter(0)",
		test("internal/recovery", "TestACrowdOfCallersSharesTheMarksOfAbsentInstances"), "",
	},
	{
		"K3", "holds shrink as often in an overload", "internal/recovery/hold.go",
		"return m.isBehind &&", "return false &&",
		test("internal/recovery", "TestInAnOverloadHoldsShrinkRarelyAndGrowAtOnce"), "",
	},
	{
		"K3", "each node that waits for its turn takes fast steps", "internal/recovery/pace.go",
		" && k.startsIn <= pauseMax", "",
		test("internal/recovery", "TestNodesThatWaitForTheirTurnTakeSlowSteps"), "",
	},
}
