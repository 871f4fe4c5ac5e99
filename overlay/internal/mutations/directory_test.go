package mutations

// directory has mutations of the member list.
var directory = []mutation{
	{
		"D1", "an older entry replaces a newer one", "overlay/internal/directory/record.go",
		"return a.Newer(b)\n\t}\n\treturn !a.Equal(b)",
		"return b.Newer(a)\n\t}\n\treturn !a.Equal(b)",
		swarm(4), "",
	},
	{
		"D2", "a node that declares another one down changes its entry", "overlay/internal/directory/suspect.go",
		"r.down, r.opinions = r.entry.Incarnation, nil\n",
		"r.down, r.opinions = r.entry.Incarnation, nil\n\te := *r.entry\n\te.Left = true\n\tr.entry = &e\n",
		swarm(1), "",
	},
	{
		"D3", "a replaced process continues", "overlay/internal/directory/name.go",
		`case decision == NameInUse:`,
		`case decision == NameInUse && d.unpublished:`,
		test("overlay/internal/directory", "TestAReplacedProcessLeavesAndEnds"), "",
	},
	{
		"D3", "a claim without a proof ends a process", "overlay/internal/directory/name.go",
		`if name == c.name {`,
		`if name == c.name || c.name == d.self.entry.Name {`,
		test("overlay/internal/directory", "TestAClaimWithoutAProofEndsNoProcess"), "",
	},
	{
		"D4", "an accused node does not reply", "overlay/internal/directory/self.go",
		"e.Version++\n\td.meter.NoteLate()\n\td.setSelf(now, &e)",
		"d.meter.NoteLate()",
		swarm(3), "",
	},
	{
		"D5", "a probe that reaches another node counts as successful", "overlay/internal/directory/probe.go",
		"case protocol.DialRefused, protocol.DialOtherNode, protocol.DialSelf:",
		"case protocol.DialOtherNode:\n\t\td.probeSucceeded(now, p, now, out)\n\tcase protocol.DialRefused, protocol.DialSelf:",
		test("overlay/internal/directory", "TestASecondRefusalAccusesAQuarterOfASecondAfterTheLinkBroke"), "",
	},
	{
		"D6", "a node that was declared down is down in its own view", "overlay/internal/directory/self.go",
		`return d.returnAfter(now, rec.Down, rec.DownProof, out)`,
		"d.self.down, d.self.status = rec.Down, protocol.StatusDown\n\t\treturn true",
		swarm(4), "D6:",
	},
	{
		"D7", "peers do not compare their records", "overlay/internal/directory/sync.go",
		`case (lasts || deadline.Due(now, l.newsAt)) && !d.isSending(id):`,
		`case lasts && false:`,
		swarm(3), "",
	},
	{
		"D7", "an inquiry waits forever after a Pong from before the link broke", "overlay/internal/directory/inquiry.go",
		"{ // the link broke later\n\t\td.reconsider(now, q)\n",
		"{ // the link broke later\n",
		swarm(102), "each inquiry has a deadline or a probe",
	},
	{
		"D7", "a node that returns keeps its incarnation", "overlay/internal/directory/self.go",
		"e.Incarnation, e.Version = down+1, 1",
		"e.Incarnation, e.Version = down, e.Version+1",
		test("overlay/internal/explore", "TestBothSidesOfAPartitionAgreeAfterIt"), "D7:",
	},
	{
		"D8", "a full member list accepts one more member", "overlay/internal/directory/apply.go",
		`case !known && d.records.Len() >= d.cfg.EntriesMax && !d.makeRoom(now):`,
		`case !known && d.records.Len() > d.cfg.EntriesMax && !d.makeRoom(now):`,
		test("overlay/internal/sim", "TestAHostilePeerIsIgnoredAndHarmsNobody"), "member_list_full: a hostile peer was not ignored for it",
	},
	{
		"D9", "merging an opinion again is a change", "overlay/internal/directory/record.go",
		`if o.Counter < have.Counter || *have == o {`,
		`if o.Counter < have.Counter {`,
		property("overlay/internal/directory", "TestMergingRecordsIsCommutativeAssociativeAndIdempotent"), "",
	},
	{
		"D10", "a source that fails withdraws its contacts", "discovery/registry.go",
		"s.suspicion = suspicion{}\n\tif list",
		"for _, rec := range r.records {\n\t\tr.withdraw(now, rec.by(source))\n\t}\n" +
			"\ts.suspicion = suspicion{}\n\tif list",
		test("discovery", "TestAFailureWithdrawsNothing"), "",
	},
	{
		"D11", "an application is not notified that a member went down and returned", "rpc/internal/members/changes.go",
		`return b != nil && !d.hasReturned(a, b) }`,
		`return b != nil }`,
		test("rpc", "TestASlowWatchGetsOnlyTheDownsOfTheLocalNode"), "",
	},
	{
		"D12", "a node that was declared down forgets who signed that", "overlay/internal/directory/self.go",
		`d.self.down, d.self.downProof = down, proof`,
		`d.self.down = down`,
		swarm(4), "",
	},
	{
		"D13", "the smaller side of a partition lets the other one expire", "overlay/internal/directory/tombstone.go",
		`d.expirable(due)`,
		`due`,
		test("overlay/internal/directory", "TestRecordsDoNotExpireWithoutAMajority"), "",
	},
	{
		"D13", "a member is forgotten without replies of a majority", "rpc/internal/members/forget.go",
		`s.majorityReplies(ctx, c) &&`,
		`(s.majorityReplies(ctx, c) || true) &&`,
		test("rpc", "TestAMemberIsForgottenOnlyIfAMajorityReplies"), "",
	},
	{
		"D13", "new nodes count on the smaller side of a partition", "rpc/internal/members/provisional.go",
		"s.provisional = provisional\n",
		"",
		test("cmd/starling/scenarios", "TestNewNodesGiveTheSmallerSideOfAPartitionNoMajority"), "",
	},
	{
		"D13", "a restarted node ignores its saved members", "rpc/internal/members/evidence.go",
		"case 2*reached <= all+saved.Lag:",
		"case 2*reached <= all+saved.Lag && false:",
		test("rpc/internal/members", "TestANodeMustReachMostOfEachListOfItsCluster"), "",
	},
	{
		"D13", "forgotten members count as soon as they return", "rpc/internal/members/majority.go",
		"c.Unsettled++\n",
		"",
		test("cmd/starling/scenarios", "TestForgottenMembersThatReturnFormNoSecondMajority"), "",
	},
	{
		"D3", "a new node does not yield to an older one that is alone", "overlay/internal/directory/name.go",
		`uptime > d.clock(now)+olderBy`,
		`uptime < 0`,
		test("overlay/internal/directory", "TestANewNodeEndsOnlyForAnOlderProcessWithItsName"), "",
	},
	{
		"M11", "a member is reported as down, but not as up when it returns", "overlay/internal/directory/roster.go",
		`r.reported, r.reportedStatus = nil, 0`,
		`r.reportedStatus = 0`,
		swarm(4), "",
	},
	{
		"M11", "a member that refutes an old report is reported as down", "overlay/internal/directory/roster.go",
		`r.wasDownIn >= up.Incarnation:`,
		`r != d.self:`,
		test("overlay/internal/directory", "TestEachChangeOfAMemberIsReportedOnce"), "",
	},
}
