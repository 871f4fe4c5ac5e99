package quota

import "time"

// Pace slows down applications that send messages too fast. After a burst of one second, each message is accepted later. Applications that
// do not wait for that can be one more second ahead. Then their messages are refused. The users that send at the same time have equal
// shares of the limit.
type Pace struct {
	perSecond      int // messages
	bytesPerSecond int
	users          map[uint32]sender
}

// sender is a user that has sent messages.
type sender struct {
	ahead time.Duration // by how much the messages until now exceed the limit; at least -burst
	at    time.Time     // when ahead was computed
}

const burst = time.Second

// NewPace returns a Pace with limits of messages and bytes per second.
func NewPace(perSecond, bytesPerSecond int) *Pace {
	return &Pace{perSecond: perSecond, bytesPerSecond: bytesPerSecond, users: map[uint32]sender{}}
}

// Ahead returns how long a user must send nothing until it is within the limit again.
func (p *Pace) Ahead(now time.Time, uid uint32) time.Duration {
	s, sends := p.users[uid]
	if !sends {
		return 0
	}
	return max(0, s.ahead-now.Sub(s.at))
}

// Take counts a message of a user. It returns the time at which the message can be accepted, or false if it is refused.
func (p *Pace) Take(now time.Time, uid uint32, size int) (at time.Time, ok bool) {
	return p.TakeMany(now, uid, 1, size)
}

// TakeMany is like Take, for several messages that have this size together.
func (p *Pace) TakeMany(now time.Time, uid uint32, messages, size int) (at time.Time, ok bool) {
	own := sender{-burst, now}
	for u, s := range p.users {
		s = sender{s.ahead - now.Sub(s.at), now}
		switch {
		case s.ahead <= -burst:
			delete(p.users, u) // it has not sent for a while
		case u == uid:
			own = s
		}
	}
	p.users[uid] = own
	if own.ahead > burst {
		return now, false
	}
	cost := max(time.Duration(messages)*time.Second/time.Duration(p.perSecond), time.Duration(size)*time.Second/time.Duration(p.bytesPerSecond))
	own.ahead += cost * time.Duration(len(p.users))
	p.users[uid] = own
	return now.Add(max(0, own.ahead)), true
}
