package directory

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestALeavingNodeHandsItsRecordsToAPeerThatStaysOrElseToAnyMember(t *testing.T) {
	c := linkedChecker(t, 9)
	c.d.Leave(c.now, &c.out)
	c.d.HandOver(&c.out)
	c.expect("it asks its peer", took[protocol.SyncHashes](c) == 1 && took[protocol.SendTo](c) == 0)
	c.from(2, protocol.SyncRecords{Reply: true, More: true, Buckets: []uint8{1}})
	c.expect("it waits for the end of the exchange", !c.d.HandedOver())
	c.from(2, protocol.SyncRecords{Reply: true})
	c.expect("it is done", c.d.HandedOver())

	c.receiveAll(2, 9, asLeft)
	c.d.HandOver(&c.out)
	c.expect("it turns to the last member", !c.d.HandedOver() && take[protocol.SendTo](c)[0].Peer.ID == idOf(1))
	c.receive(member(1, asLeft))
	c.expect("no member needs the records", c.d.HandedOver())
}

func TestANodeThatLeavesBeforeItHasJoinedHandsNothingOver(t *testing.T) {
	c := startingChecker(t)
	c.receive(member(1))
	c.d.Leave(c.now, &c.out)
	c.d.HandOver(&c.out)
	c.expect("it is done", len(c.out.List) == 0 && c.d.HandedOver())
}

func TestALeavingNodeSendsALongListWithoutWindows(t *testing.T) {
	c := sendingChecker(t)
	c.d.Leave(c.now, &c.out)
	c.from(2, emptyHashes())
	c.expect("it sends all parts", took[protocol.SyncRecords](c) > windowParts)
}

func TestALeavingNodeNeitherProbesNorPublishes(t *testing.T) {
	c := accuser(t, 8)
	c.linkFrom(3)
	c.receive(member(4, asDown))
	c.d.Leave(c.now, &c.out)
	final := c.d.Self()
	c.out.List = nil

	c.d.Leave(c.now, &c.out)
	c.d.UpdateSelf(c.now, protocol.UpdateSelf{Zone: "b"}, &c.out)
	c.d.Readdress(c.now, []string{"b:1"}, &c.out)
	c.d.Forget(c.now, []peer.ID{idOf(4)}, &c.out)
	c.d.ForgetUnknown(c.now, []protocol.Tombstone{*member(20, asTombstone).Tombstone}, &c.out)
	c.d.Admit(c.now, member(21, named("m6")).Entry.Info(), &c.out)
	c.receive(member(0, c.asSelf, asDown))
	c.receive(member(0, c.asSelf, asTombstone))
	c.addOpinion(2, 5, true)
	c.breakLink(2)
	c.run(5 * time.Second)

	c.expect("it publishes nothing", c.d.Self() == final && took[protocol.PublishRecords](c) == 0)
	c.expect("it checks no member", c.dials() == 0 && c.d.inquiries.Len() == 0)
}
