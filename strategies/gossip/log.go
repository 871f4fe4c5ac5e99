package gossip

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"strings"
	"sync"
)

// The counters of the strategy.
const (
	countForeign     = "foreign_label"
	countUndecrypted = "undecryptable"
	countErrors      = "library_errors"
	countJoins       = "joins"
	countFailedJoins = "failed_joins"
)

// libraryLog is a [slog.Handler] for the messages of Serf and memberlist. It counts errors by their cause and logs them as
// warnings. Other messages are logged at the debug level.
type libraryLog struct {
	log *slog.Logger

	mu     sync.Mutex // guards counts
	counts map[string]uint64
}

func newLibraryLog(log *slog.Logger) *libraryLog {
	return &libraryLog{log: log, counts: map[string]uint64{countForeign: 0, countUndecrypted: 0, countErrors: 0, countJoins: 0, countFailedJoins: 0}}
}

func (l *libraryLog) count(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts[name]++
}

func (l *libraryLog) counters() map[string]uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.counts)
}

// Enabled returns true, because errors are also counted.
func (*libraryLog) Enabled(context.Context, slog.Level) bool { return true }

// Handle handles a message such as "[ERR] memberlist: Decrypt packet failed: …".
func (l *libraryLog) Handle(ctx context.Context, r slog.Record) error {
	level, text, ok := strings.Cut(strings.TrimPrefix(r.Message, "["), "] ")
	if !ok {
		text = r.Message
	}
	// The timers of the library can still try to send after this node has left the gossip.
	if level != "ERR" || strings.Contains(text, net.ErrClosed.Error()) {
		l.log.DebugContext(ctx, "gossip: message of the library", "text", text)
		return nil
	}
	switch {
	case strings.Contains(text, "unacceptable label"):
		l.count(countForeign)
	case strings.Contains(text, "decrypt"), strings.Contains(text, "Decrypt"), strings.Contains(text, "not encrypted"):
		l.count(countUndecrypted)
	default:
		l.count(countErrors)
	}
	l.log.WarnContext(ctx, "gossip: the library reported an error", "err", text)
	return nil
}

// WithAttrs returns l, because the messages of the library have no attributes.
func (l *libraryLog) WithAttrs([]slog.Attr) slog.Handler { return l }

// WithGroup returns l.
func (l *libraryLog) WithGroup(string) slog.Handler { return l }
