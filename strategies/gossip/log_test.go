package gossip

import (
	"log/slog"
	"net"
	"strings"
	"testing"
)

func TestAWriteAfterTheLeaveIsNoWarning(t *testing.T) {
	for cause, isLogged := range map[string]bool{net.ErrClosed.Error(): false, "network is unreachable": true} {
		var logged strings.Builder
		library := slog.New(newLibraryLog(slog.New(slog.NewTextHandler(&logged, nil))))
		slog.NewLogLogger(library.Handler(), slog.LevelInfo).Print("[ERR] memberlist: Failed to send gossip: ", cause)
		if (logged.Len() > 0) != isLogged {
			t.Errorf("%s: the log has %q", cause, logged.String())
		}
	}
}
