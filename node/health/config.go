package health

import (
	"cmp"
	"strings"
	"time"
)

// Config is the result of the last attempt to read the configuration.
type Config struct {
	Refused   error    // why the node continues with an earlier configuration
	NextStart error    // why the node would not start with the configuration, although it could reload it
	Skipped   error    // the mistakes that leave the rest of the file in use
	UnfitTags error    // why the node keeps its previous tags
	Restart   []string // the keys whose changes need a restart
}

// SetConfig replaces the facts about the configuration.
func (d *Doctor) SetConfig(c Config) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.config = c
	d.checkedAt = time.Time{}
}

func (c Config) finding() Finding {
	f := Finding{Name: CheckConfig, What: "the configuration is valid"}
	err := cmp.Or(c.Refused, c.NextStart, c.Skipped)
	if err != nil {
		f.Saw = list(strings.Split(err.Error(), "\n"))
	}
	switch {
	case c.Refused != nil:
		f.Fix = "correct the file; the sidecar ignores all changes, even to keys and tokens, and would not start again"
	case c.NextStart != nil:
		f.Fix = "correct the configuration or provide the file; the sidecar would not start again"
	case c.Skipped != nil:
		f.Fix = "correct the mistake; until then, the route keeps its previous version, or fails its calls if it " +
			"has none; other invalid settings use their defaults"
	case c.UnfitTags != nil:
		f.OK = true
		f.Saw = "the new tags are not in use: " + c.UnfitTags.Error()
		f.Fix = "remove some tags, and save the file again"
	case len(c.Restart) > 0:
		f.OK, f.Saw, f.Fix = true, "changes are not in use yet: "+list(c.Restart), "restart the sidecar to apply them"
	default:
		f.OK, f.Saw = true, "in use"
	}
	return f
}
