package rpc

import "time"

// A message that has reached this node can still be lost before its application gets it. Its sender cannot know that,
// so this node must show it to its operators.

// Losses describes the messages that this node has dropped, because a queue or the memory was full, or because they
// had waited too long. A message counts once for each application that has lost it.
type Losses struct {
	Count uint64 // since the start
	// The latest one.
	At                        time.Time
	Application, Address, Why string
}

// Losses returns the messages that this node has dropped.
func (s *Service) Losses() Losses {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.losses.Losses
}

// lossWarningEvery is the least time between two warnings. All workers of a node tend to lose messages together.
const lossWarningEvery = time.Minute

// losses is guarded by Service.mu.
type losses struct {
	Losses

	warnedAt time.Time
}

// noteLossLocked counts the messages to a method or topic that an application has lost.
func (a *App) noteLossLocked(address string, messages int, why string) {
	l, now := &a.svc.losses, time.Now()
	l.Losses = Losses{Count: l.Count + uint64(messages), At: now, Application: a.name, Address: address, Why: why}
	if now.Sub(l.warnedAt) < lossWarningEvery {
		return
	}
	l.warnedAt = now
	a.svc.cfg.Log.Warn("an application loses messages; make it faster, or raise the sidecar's limits",
		"application", a.name, "pid", a.pid, "address", address, "why", why, "lost_since_start", l.Count)
}
