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

func TestOnlyErrorsOfTheLibraryAreCountedAndByTheirCause(t *testing.T) {
	for message, want := range map[string]string{
		"[ERR] Decrypt packet failed":      countUndecrypted,
		"[ERR] the state is not encrypted": countUndecrypted,
		"[ERR] no route":                   countErrors,
		"[WARN] no route":                  `DEBUG msg="gossip: message of the library" text="no route"`,
		"no level":                         `DEBUG msg="gossip: message of the library" text="no level"`,
	} {
		var logged strings.Builder
		library := newLibraryLog(slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelDebug})))

		slog.NewLogLogger(library, slog.LevelInfo).Print(message)

		if library.counters()[want] != 1 && !strings.Contains(logged.String(), want) {
			t.Errorf("%s: got %v and %q, want %s", message, library.counters(), &logged, want)
		}
	}
}
