package directory

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func emptyHashes() protocol.SyncHashes {
	return protocol.SyncHashes{Buckets: make([]uint64, protocol.Buckets)}
}

// peerWithID returns a member whose ID is higher or lower than that of the tested node.
func peerWithID(higher bool) int {
	i := 1
	for idOf(0).Less(idOf(i)) != higher {
		i++
	}
	return i
}

// differ receives pings with another digest from member i, and returns the number of exchanges that they start.
func (c *checker) differ(i, pings int) int {
	for range pings {
		c.from(i, protocol.Ping{Digest: 1, Size: 9})
	}
	return took[protocol.SyncHashes](c)
}

// takeRecords returns the records that the node has sent.
func (c *checker) takeRecords() (list []protocol.Record) {
	for _, m := range take[protocol.SyncRecords](c) {
		list = append(list, m.Records...)
	}
	return list
}

// sendingChecker returns a node that has sent the first window of a long list to member 2.
func sendingChecker(t *testing.T) *checker {
	c := newChecker(t, 80, func(cfg *Config) { cfg.ChunkBytes = 1 << 10 })
	c.link(2)
	c.from(2, emptyHashes())
	c.expect("it sends one window", took[protocol.SyncRecords](c) == windowParts)
	return c
}

func TestOnlyTheLowerIDStartsExchangesAndPausesBetweenThem(t *testing.T) {
	c := newChecker(t, 9, nil)
	lower := peerWithID(false)
	higher := peerWithID(true)
	c.link(lower)
	c.link(higher)
	c.expect("it starts one exchange", c.differ(lower, 9) == 0 && c.differ(higher, 9) == 1)

	c.strain()
	c.run(c.d.cfg.SyncEvery)
	c.expect("it starts the next", c.differ(higher, 9) == 1)
	c.from(lower, protocol.SyncRecords{Records: []protocol.Record{member(20)}})
	c.run(overload.StrainPause - 1)
	c.expect("a strained node pauses longer, even with news", c.differ(higher, 9) == 0)

	c.run(1)
	c.d.Leave(c.now, &c.out)
	c.expect("a leaving node starts none", c.differ(higher, 9) == 0)
}

func TestNewsFromOnePeerStartsOneEarlyExchangeWithTheOthers(t *testing.T) {
	c := linkedChecker(t, 9)
	c.link(3)
	for i := range 2 {
		c.from(3, protocol.SyncRecords{Records: []protocol.Record{member(20 + i), member(1)}})
		c.run(c.d.cfg.BatchMax)
	}
	c.expect("only member 2 gets one", c.differ(2, 2) == 1 && c.differ(3, 1) == 0)
}

func TestNoExchangeInterruptsALongList(t *testing.T) {
	c := sendingChecker(t)
	c.d.link(2).newsAt = c.now
	c.from(2, protocol.SyncRecords{Reply: true})
	c.expect("it waits for the Pong", c.differ(2, 9) == 0 && took[protocol.SyncRecords](c) == 0)
}

func TestAnExchangeCarriesOnlyWhatThePeerLacks(t *testing.T) {
	c := linkedChecker(t, 3)
	hashes := c.d.hashes()
	hashes.Buckets[bucketOf(idOf(1))] = 0
	c.from(2, hashes)
	m := take[protocol.SyncRecords](c)[0]
	c.expect("it sends one record, and wants no reply for an empty bucket", len(m.Records) == 1 && len(m.Buckets) == 0)

	c.from(2, protocol.SyncRecords{Reply: true, More: true})
	c.expect("a part that completes no bucket needs no reply", took[protocol.SyncRecords](c) == 0)
	buckets := []uint8{bucketOf(idOf(1)), bucketOf(idOf(3))}
	c.from(2, protocol.SyncRecords{Reply: true, More: true, Buckets: buckets, Records: m.Records})
	c.expect("it does not return the peer's record", len(c.takeRecords()) == 1)
}

func TestOnlyAnUnknownPeerGetsTheTombstonesAndANewOneOnlyWithTheList(t *testing.T) {
	c := newChecker(t, 3, nil)
	c.receive(member(9, asTombstone))
	gets := func(i int, hashes protocol.SyncHashes) bool {
		c.from(i, hashes)
		return slices.ContainsFunc(c.takeRecords(), func(rec protocol.Record) bool { return rec.Tombstone != nil })
	}
	for _, i := range []int{2, 20, 21} {
		c.linkFrom(i)
	}
	c.from(21, protocol.Ping{})
	c.differ(21, 1)

	c.expect("a member gets none", !gets(2, emptyHashes()))
	c.expect("an unknown peer gets them once", gets(20, c.d.hashes()) && !gets(20, emptyHashes()))
	c.expect("a new node gets them with the list", !gets(21, c.d.hashes()) && gets(21, emptyHashes()))
	c.from(2, protocol.SyncRecords{Records: []protocol.Record{member(9)}})
	c.expect("an old record is answered with its tombstone", len(c.takeRecords()) == 1 && c.record(9) == nil)
}

func TestANewNodeAsksOnePeerAtATimeForTheList(t *testing.T) {
	c := startingChecker(t)
	for i := 1; i <= 3; i++ {
		c.linkFrom(i)
	}
	c.expect("its pings show that it is new", take[protocol.Ping](c)[0].Size == 0)
	c.expect("it asks the first peer", c.differ(1, 1) == 1 && c.differ(2, 1) == 0)
	c.run(askPatience / 2)
	c.from(1, protocol.SyncRecords{More: true, Records: []protocol.Record{member(7)}})
	c.run(askPatience / 2)
	c.expect("it waits while new records arrive", c.differ(2, 1) == 0)

	c.from(1, protocol.SyncRecords{More: true, Records: []protocol.Record{member(7)}})
	c.run(askPatience / 2)
	c.from(3, protocol.Ping{})
	c.expect("it skips a peer that is new too", took[protocol.SyncHashes](c) == 0 && c.differ(2, 1) == 1)
	c.breakLink(2)
	c.expect("it replaces a lost peer at once", c.differ(1, 1) == 1)
	c.from(1, protocol.Ping{Digest: c.d.digest})
	c.expect("an equal digest ends the wait", c.d.HasName())
}

func TestTwoNewNodesDoNotWaitForEachOthersList(t *testing.T) {
	c := startingChecker(t)
	c.linkFrom(1)
	c.from(1, protocol.Ping{})
	c.expect("it publishes itself", c.d.HasName())
}

func TestMorePeersDoNotProlongTheWaitForTheList(t *testing.T) {
	c := startingChecker(t)
	for i := 1; i <= 2; i++ {
		c.linkFrom(i)
		c.run(syncWait / 2)
	}
	c.expect("it publishes itself", c.d.HasName())
}

func TestANewNodeKeepsItsEntryToItselfUntilItHasItsName(t *testing.T) {
	c := startingChecker(t)
	c.d.UpdateSelf(c.now, protocol.UpdateSelf{Zone: "b"}, &c.out)
	c.receive(member(0, c.asSelf, asDown))
	c.receive(member(0, c.asSelf, asTombstone))
	c.from(1, protocol.SyncRecords{Reply: true, Buckets: []uint8{bucketOf(idOf(0))}})
	c.run(time.Second)
	c.expect("it sends no record", took[protocol.PublishRecords](c) == 0 && len(c.takeRecords()) == 0)
	c.expect("it ignores reports about itself", c.d.Self().Incarnation == c.d.Self().Started)
}

func TestUnknownProcessesAreForgottenInMessagesBelowTheLimit(t *testing.T) {
	c := newChecker(t, 3, func(cfg *Config) { cfg.ChunkBytes = 1 << 10 })
	long := strings.Repeat("x", protocol.MaxName+1)
	list := []protocol.Tombstone{{Started: 1}, {ID: idOf(50)}, {ID: idOf(51), Started: 1, Name: long}}
	for i := range 24 {
		list = append(list, *member(i%12, asTombstone).Tombstone)
	}
	c.d.ForgetUnknown(c.now, list, &c.out)
	c.expect("only the eight valid, unknown ones count",
		c.d.tombstones.Len() == 8 && took[protocol.PublishRecords](c) == 2)

	c.d.cfg.ChunkBytes = 1 << 30
	c.expect("the number has a limit too", len(c.d.chunks(make([]protocol.Record, protocol.MaxRecords+1))) == 2)
}

func TestARegularPingDoesNotDelayTheComparisonAfterNews(t *testing.T) {
	c := linkedChecker(t, 3)
	c.run(c.d.link(2).pingAt.Sub(c.now) - time.Millisecond)
	c.from(3, protocol.SyncRecords{Records: []protocol.Record{member(20)}})
	c.run(2 * c.d.cfg.BatchMax)
	c.expect("a second ping follows", took[protocol.Ping](c) == 2)
}

func TestThePartsOfAnExchangeStayBelowTheSizeThatALinkSendsInOrder(t *testing.T) {
	c := linkedChecker(t, 3)
	c.receiveAll(4, 6, func(rec *protocol.Record) { rec.Entry.Signed = strings.Repeat("x", partBytes*2/5) })
	c.from(2, emptyHashes())
	c.expect("there are two parts", took[protocol.SyncRecords](c) == 2)
}

func TestASecondRequestDoesNotProlongUnlimitedIntroductions(t *testing.T) {
	c := linkedChecker(t, 3)
	for range 2 {
		c.d.RequestRecords(c.now, 2, &c.out)
		c.skip(syncMax / 2)
	}
	c.expect("the time has ended", took[protocol.SyncHashes](c) == 2 && c.d.link(2).unlimitedUntil.Equal(c.now))
}
