package mutations

// topics has mutations of the order and the gaps of topics.
var topics = []mutation{
	{
		"T1", "a broadcast overtakes a message whose body is missing", "rpc/delivery/order.go",
		"case s != nil:",
		"case s != nil && false:",
		test("rpc", "TestABodyIsDeliveredInThePlaceOfItsHeader"), "",
	},
	{
		"T1", "a restarted node delivers old broadcasts", "overlay/internal/plumtree/window.go",
		"if a.early && !w.begun",
		"if false && !w.begun",
		test("cmd/starling/scenarios", "TestARestartedReceiverDeliversNoMessageAgain"), "",
	},
	{
		"T1", "messages of a replaced process follow those of its successor", "rpc/delivery/senders.go",
		"return member != nil && member.Superseded",
		"return member == nil",
		test("rpc", "TestMessagesOfAReplacedProcessDoNotFollowThoseOfItsSuccessor"), "",
	},
	{
		"T2", "a new process overtakes the gap of one that has left", "rpc/delivery/gaps.go",
		"if m.endedBeforeStart(member) {",
		"if member.Status == protocol.StatusLeft {",
		test("rpc", "TestAnOrderlyRestartHasAGapUnlessAllMessagesHaveArrived"), "",
	},
	{
		"T2", "a member that is down causes no gap", "rpc/delivery/gaps.go",
		"m.senderDown(s, c.Member)",
		"",
		test("rpc", "TestAMemberThatIsDownHasAGapAndAnotherOneWhenItIsForgotten"), "",
	},
	{
		"T2", "a message overtakes the gap for a loss of unknown size", "rpc/delivery/gaps.go",
		"if s.unknown != 0 && s.unknown.Has(address) {",
		"if false {",
		test("rpc", "TestAGapFollowsEachLossOfUnknownSize"), "",
	},
	{
		"T2", "an abcast has no header if all its targets are missing", "rpc/delivery/send.go",
		"switch ids := o.Expected.IDs; {",
		"switch ids := o.Call.Select.IDs; {",
		test("rpc", "TestTheHeaderOfAnAbcastSelectsAMissingInstance"), "",
	},
	{
		"T2", "a gap of one origin stands for other senders", "rpc/events.go",
		`last.GetGap() > 0 && last.GetOriginId() == ""`,
		"last.GetGap() > 0",
		test("rpc", "TestLossesOfSeveralSendersShareAGap"), "",
	},
	{
		"T2", "a skipped broadcast is passed on as an old one", "overlay/internal/plumtree/last.go",
		"send(k, m.seq, m.sentBy)",
		"send(k, m.seq, time.Time{})",
		test("overlay/internal/plumtree", "TestLastNumbersOfAPeerHideNoBroadcastOnItsWay"), "",
	},
	{
		"T2", "the header for a workload names only members", "rpc/delivery/send.go",
		"nodes: slices.Clone(o.Absent)",
		"nodes: nil",
		test("rpc", "TestTheHeaderOfAnAbcastSelectsAMissingInstance"), "",
	},
	{
		"T2", "a gap in one stream hides an earlier loss in another", "rpc/delivery/gaps.go",
		"if gap.Streams|s.finished == AllStreams {",
		"if true {",
		test("rpc", "TestAGapInOneStreamDoesNotHideAnEarlierLossInAnother"), "",
	},
	{
		"T2", "a node leaves without its final numbers, and no gap follows", "overlay/internal/plumtree/farewell.go",
		"!l.farewell {",
		"l.farewell {",
		test("overlay/internal/plumtree", "TestTheLastBroadcastsOfANodeThatLeavesArriveOrHaveAGap"), "",
	},
	{
		"T2", "a new peer does not learn the last numbers", "overlay/internal/core/route.go",
		"return m == nil || m.Status == protocol.StatusDown || now.Sub(m.Since) < moment",
		"return m != nil && m.Status == protocol.StatusDown && now.Sub(m.Since) > moment",
		test("cmd/starling/scenarios", "TestMessagesOfANodeThatStartedBehindAPartitionHaveAGap"), "",
	},
	{
		"T1", "a broadcast overtakes gathered messages", "rpc/delivery/send.go",
		"m.sendStream(protocol.TopicStream(p.Body.Method))",
		"",
		test("overlay/internal/sim", "TestGatheredMessagesSurviveABrokenLink"), "",
	},
	{
		"T1", "a header overtakes the gathered messages of a route", "rpc/delivery/route.go",
		"m.sendBundle(r)\n\twait = m.settle(r)",
		"wait = m.settle(r)",
		test("overlay/internal/sim", "TestGatheredMessagesSurviveABrokenLink"), "",
	},
	{
		"T2", "a node leaves without its gathered messages", "rpc/delivery/route.go",
		"m.sendGathered()",
		"m.gathered = gathering{}",
		test("cmd/starling/scenarios", "TestMessagesInQuickSuccessionShareBroadcasts"), "",
	},
	{
		"T4", "a direct broadcast is not announced", "overlay/internal/plumtree/send.go",
		"case n.peer == e.id.Origin, n.isSide:",
		"case n.peer == e.id.Origin, n.isSide, e.isDirect:",
		test("cmd/starling/scenarios", "TestAMessageNeedsOneHopInASmallCluster"), "",
	},
	{
		"T1", "a new reader delivers a repeated message again", "rpc/delivery/reader.go",
		"if e.number < r.repeatsFrom {",
		"if false {",
		test("overlay/internal/sim", "TestTopicsKeepTheirOrderWithRandomFaults"), "",
	},
	{
		"T3", "a failure causes a gap in all topics", "rpc/delivery/gaps.go",
		"if !s.publishes {",
		"if true {",
		test("overlay/internal/explore", "TestMessagesOfATopicArriveInOrderOrHaveAGap"), "",
	},
	{
		"T4", "a route that fails repeats nothing", "rpc/delivery/route.go",
		"len(t.pending) > 0 {\n\t\t\tm.publish",
		"len(t.pending) < 0 {\n\t\t\tm.publish",
		test("overlay/internal/explore", "TestMessagesOfATopicArriveInOrderOrHaveAGap"), "",
	},
	{
		"T5", "a publisher with a backlog passes each hold", "rpc/flow/holds.go",
		"o.allowed > 0 || m.HasBacklog && o.reserve > 0",
		"o.allowed > 0 || m.HasBacklog",
		test("overlay/internal/sim", "TestLastingOverloadLosesNothingAndEnds"), "",
	},
	{
		"T5", "the first messages of many topics overflow a subscriber", "rpc/flow/load.go",
		"l.sources >= sourcesMax || l.all.backlog >= 2*l.Limit",
		"l.sources >= sourcesMax",
		test("cmd/starling/scenarios", "TestLargeMessagesOnManyTopicsDoNotOverflowASlowSubscriber"), "",
	},
	{
		"T6", "a handler that publishes waits for its own queue", "rpc/flow/load.go",
		"if a.processed == 0 {",
		"if false {",
		test("overlay/internal/sim", "TestHandlersThatPublishToEachOtherMakeProgress"), "",
	},
	{
		"M10", "a cast does not wait for the previous one", "rpc/delivery/casts.go",
		"if c.after <= from.lastCast {",
		"if true {",
		test("cmd/starling/scenarios", "TestCastsOfAnySizeKeepTheirOrder"), "",
	},
}
