package mutations

// topics has mutations of the order and the gaps of topics.
var topics = []mutation{
	{
		"T1", "a broadcast overtakes a message whose body is missing", "rpc/topics.go",
		"case s.queueBehind(d):",
		"",
		test("rpc", "TestABodyIsDeliveredInThePlaceOfItsHeader"), "",
	},
	{
		"T1", "a restarted node delivers old broadcasts", "overlay/internal/plumtree/window.go",
		"if a.early && !w.begun",
		"if false && !w.begun",
		test("cmd/starling/scenarios", "TestARestartedReceiverDeliversNoMessageAgain"), "",
	},
	{
		"T1", "messages of a replaced process follow those of its successor", "rpc/origins.go",
		"return m != nil && m.Superseded",
		"return m == nil",
		test("rpc", "TestMessagesOfAReplacedProcessDoNotFollowThoseOfItsSuccessor"), "",
	},
	{
		"T2", "a new process overtakes the gap of one that has left", "rpc/origins.go",
		"missed |= allStreams &^ s.finished[id]",
		"missed |= 0",
		test("rpc", "TestAnOrderlyRestartHasAGapUnlessAllMessagesHaveArrived"), "",
	},
	{
		"T2", "a member that is down causes no gap", "rpc/gaps.go",
		`if reason != "" {`,
		`if false {`,
		test("rpc", "TestAMemberThatIsDownHasAGapAndAnotherOneWhenItIsForgotten"), "",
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
		"M10", "a cast does not wait for the previous one", "rpc/casts.go",
		"if c.after <= from.last {",
		"if true {",
		test("cmd/starling/scenarios", "TestCastsOfAnySizeKeepTheirOrder"), "",
	},
}
