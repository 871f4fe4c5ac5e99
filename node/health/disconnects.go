package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/starlingmesh/starling/rpc"
)

// DisconnectNote returns the note about methods whose last application has disconnected. It is no problem, because a
// job that has finished looks the same.
func DisconnectNote(saw string) Finding {
	return Finding{
		OK: true, What: "applications stay connected", Saw: saw,
		Fix: "calls of these methods fail there with no_handler; start the application again, " +
			"or ignore this if it was a job that has finished",
	}
}

func (f Facts) disconnects() []Finding {
	if len(f.Disconnects) == 0 {
		return nil
	}
	return []Finding{DisconnectNote(describeDisconnects(f.Disconnects))}
}

// describeDisconnects names the methods by the time of their disconnect, or returns an empty string.
func describeDisconnects(all []rpc.Disconnect) string {
	var events []string
	for len(all) > 0 {
		at := all[0].At
		var methods []string
		for _, d := range all {
			if d.At.Equal(at) {
				methods = append(methods, d.Method)
			}
		}
		all = slices.DeleteFunc(slices.Clone(all), func(d rpc.Disconnect) bool { return d.At.Equal(at) })
		events = append(events,
			fmt.Sprintf("the last application for %s disconnected at %s", list(methods), at.UTC().Format(time.RFC3339)))
	}
	return list(events)
}
