package health

import (
	"fmt"
	"strings"
)

// slowdowns returns a note if messages of local applications have waited for their receivers. That is no problem, because none was lost.
func (f Facts) slowdowns() []Finding {
	var causes []string
	for _, s := range f.Slowdowns {
		switch method, is := strings.CutPrefix(s.Address, "/"); {
		case s.Address == "":
			causes = append(causes, "the node "+s.Node)
		case is:
			causes = append(causes, fmt.Sprintf("the application %q on %s (method %s)", s.Application, s.Node, method))
		default:
			causes = append(causes, fmt.Sprintf("the application %q on %s (topic %s)", s.Application, s.Node, s.Address))
		}
	}
	if len(causes) == 0 {
		return nil
	}
	return []Finding{{
		OK: true, What: "senders are slowed down to the speed of their receivers", Saw: "in the last minute, messages waited for " + list(causes),
		Fix: "this is normal in a burst; to send faster, make these receivers faster",
	}}
}
