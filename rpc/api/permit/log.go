package permit

import (
	"log/slog"
	"sync"
	"time"
)

// linesPerSecond limits the audit log, because an application can try again and again.
const linesPerSecond = 10

// Log returns a function for New that logs what was denied. If there is more than the log should have, the next line has the number of
// omitted ones.
func Log(log *slog.Logger) func(*Denied) {
	var mu sync.Mutex // guards the rest
	var since time.Time
	lines, omitted := 0, 0
	return func(d *Denied) {
		mu.Lock()
		defer mu.Unlock()
		if now := time.Now(); now.Sub(since) >= time.Second {
			since, lines = now, 0
		}
		if lines++; lines > linesPerSecond {
			omitted++
			return
		}
		attributes := []any{"who", d.Who, "action", d.Action, "name", d.Name, "rule", d.Rule}
		if omitted > 0 {
			attributes = append(attributes, "omitted", omitted)
			omitted = 0
		}
		log.Warn("denied by a rule", attributes...)
	}
}
