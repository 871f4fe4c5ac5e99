package world

import (
	"net"
	"net/netip"
	"testing"
	"time"

	miekg "github.com/miekg/dns"
)

// An Answer is what a name server knows about a name.
type Answer struct {
	IPs       []netip.Addr  // of both families
	TTL       time.Duration // also of an answer without addresses
	IsUnknown bool          // the name does not exist
	IsFailure bool
}

// ServeNames runs a name server on loopback, and returns its address. Call it outside of virtual time, which would
// stand still while the server waits for queries. lookUp runs outside of it too.
func ServeNames(t *testing.T, lookUp func(name string) Answer) string {
	conn, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:0")
	if err != nil {
		t.Error(err) // this may not be the goroutine of the test
		return ""
	}
	respond := func(w miekg.ResponseWriter, query *miekg.Msg) {
		_ = w.WriteMsg(lookUp(query.Question[0].Name).replyTo(query)) // it fails only at the end of the test
	}
	server := &miekg.Server{PacketConn: conn, Handler: miekg.HandlerFunc(respond)}
	go func() { _ = server.ActivateAndServe() }() // it runs until the socket is closed
	t.Cleanup(func() { _ = conn.Close() })
	return conn.LocalAddr().String()
}

func (a Answer) replyTo(query *miekg.Msg) *miekg.Msg {
	reply := new(miekg.Msg).SetReply(query)
	reply.RecursionAvailable = true
	if a.IsFailure {
		reply.Rcode = miekg.RcodeServerFailure
		return reply
	}
	asked := query.Question[0]
	header := miekg.RR_Header{Name: asked.Name, Rrtype: asked.Qtype, Class: miekg.ClassINET, Ttl: uint32(a.TTL.Seconds())}
	for _, ip := range a.IPs {
		switch {
		case asked.Qtype == miekg.TypeA && ip.Is4():
			reply.Answer = append(reply.Answer, &miekg.A{Hdr: header, A: ip.AsSlice()})
		case asked.Qtype == miekg.TypeAAAA && ip.Is6():
			reply.Answer = append(reply.Answer, &miekg.AAAA{Hdr: header, AAAA: ip.AsSlice()})
		}
	}
	if len(a.IPs) == 0 {
		header.Rrtype = miekg.TypeSOA
		reply.Ns = []miekg.RR{&miekg.SOA{Hdr: header, Ns: "ns.", Mbox: "root.", Minttl: header.Ttl}}
	}
	if a.IsUnknown {
		reply.Rcode = miekg.RcodeNameError
	}
	return reply
}
