package client

import (
	"sync"
	"time"
)

// The sidecar counts the unprocessed events of a session together. A subscription that hangs would keep that count high, and so slow down
// the publishers of all other topics, and at last stop their events. So the client returns the credit for its events in advance, and only
// waitingMax limits them.

const (
	// hangEvery is the time between two looks at the topics with waiting events.
	hangEvery = 250 * time.Millisecond
	// hangLooks is the number of looks without a processed event after which a topic hangs. They take a second, as in the sidecar.
	hangLooks = 5
)

// ledger has the accounts of a session. Events whose senders wait are not in it, because the client cannot drop them.
type ledger struct {
	mu       sync.Mutex          // guards the rest, and the accounts
	accounts map[string]*account // by topic; nil while no look is due
}

// account has the payloads of one topic that wait for a subscription.
type account struct {
	waiting  int64 // bytes
	advanced int64 // how many of them have their credit
	idle     int   // looks since an event was processed
}

// advance returns the credit that a topic gets in advance now.
func (a *account) advance() (credit int64) {
	if a.idle >= hangLooks {
		credit, a.advanced = a.waiting-a.advanced, a.waiting
	}
	return credit
}

// queued counts an event that waits. first is set if the caller must arrange a look.
func (l *ledger) queued(topic string, bytes int64) (a *account, credit int64, first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if first = l.accounts == nil; first {
		l.accounts = map[string]*account{}
	}
	if a = l.accounts[topic]; a == nil {
		a = &account{}
		l.accounts[topic] = a
	}
	a.waiting += bytes
	return a, a.advance(), first
}

// processed returns the credit for an event. The advance is repaid last, so that the sidecar sees at once that a subscription works again.
func (l *ledger) processed(a *account, bytes int64) (credit int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	credit = min(bytes, a.waiting-a.advanced)
	a.waiting, a.advanced, a.idle = a.waiting-bytes, a.advanced-(bytes-credit), 0
	return credit
}

// look returns the credit for the topics that hang, and whether another look is due. A single subscription is left to the sidecar.
func (l *ledger) look(several bool) (credit int64, again bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for topic, a := range l.accounts {
		switch {
		case a.waiting == 0:
			delete(l.accounts, topic)
		case several:
			a.idle++
			credit += a.advance()
		}
	}
	if len(l.accounts) == 0 {
		l.accounts = nil
	}
	return credit, l.accounts != nil
}

// account counts a delivery that waits for a subscription.
func (c *Client) account(d *delivery) {
	s, bytes := d.session, int64(len(d.event.Payload.Data))
	if d.id != 0 || bytes == 0 {
		return
	}
	a, credit, first := s.ledger.queued(d.event.Topic, bytes)
	if d.account = a; credit > 0 {
		s.returnCredit(credit, false)
	}
	if first {
		c.lookLater(s)
	}
}

func (c *Client) lookLater(s *session) {
	time.AfterFunc(hangEvery, func() {
		credit, again := s.ledger.look(c.hasSeveralSubscriptions())
		if credit > 0 {
			s.returnCredit(credit, false)
		}
		if again && s.ctx.Err() == nil {
			c.lookLater(s)
		}
	})
}

func (c *Client) hasSeveralSubscriptions() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := 0
	for _, subs := range c.subs {
		if n += len(subs); n > 1 {
			return true
		}
	}
	return false
}
