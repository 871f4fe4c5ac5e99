package health

import "log/slog"

// hintsMax limits the hints that are remembered for one check. Beyond it, its findings are logged again.
const hintsMax = 10 * findingsMax

// failureLog has the failing checks that were logged, by Finding.What.
type failureLog map[string]*loggedCheck

type loggedCheck struct {
	hints   map[string]bool // they identify its findings, because Finding.Saw can contain a time
	lastSaw string
}

// update logs each finding once while its check fails, and each check that has no failed finding any more.
func (l failureLog) update(log *slog.Logger, findings []Finding) {
	failing := map[string]bool{}
	for _, f := range findings {
		if f.isEarly || (f.OK && f.What != whatListen) { // that note explains why the node stays alone
			continue
		}
		failing[f.What] = true
		check := l[f.What]
		if check == nil || len(check.hints) > hintsMax {
			check = &loggedCheck{hints: map[string]bool{}}
			l[f.What] = check
		}
		if !check.hints[f.Fix] {
			check.hints[f.Fix] = true
			check.lastSaw = f.Saw
			log.Warn("check failed", "check", f.What, "saw", f.Saw, "fix", f.Fix)
		}
	}
	for what, check := range l {
		if !failing[what] {
			delete(l, what)
			log.Info("check passed again", "check", what, "before", check.lastSaw)
		}
	}
}
