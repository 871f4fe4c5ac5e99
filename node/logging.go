package node

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/node/config"
)

// A Logger is a slog.Logger that does not block, with a level that can be changed at any time.
type Logger struct {
	*slog.Logger
	Recent *Recent // the last lines
	level  *slog.LevelVar
	queue  *logQueue
}

// NewLogger returns a logger that writes to w.
func NewLogger(w io.Writer, c config.Log) Logger {
	l := Logger{level: new(slog.LevelVar), Recent: &Recent{}}
	if _, err := l.SetLevel(c.Level); err != nil {
		panic(err) // the configuration has been validated
	}
	options := &slog.HandlerOptions{Level: l.level}
	handler := func(w io.Writer) slog.Handler {
		if c.Format == "json" {
			return slog.NewJSONHandler(w, options)
		}
		return slog.NewTextHandler(w, options)
	}
	l.queue = &logQueue{root: handler(w)}
	// The recent lines are needed most while the log is not read.
	both := slog.NewMultiHandler(handler(l.Recent), queuedHandler{l.queue.root, l.queue})
	l.Logger = slog.New(newWarningLimiter(both))
	return l
}

// UseLogger returns a logger that writes to the logger of a program. That one selects the level and the format.
func UseLogger(log *slog.Logger) Logger {
	l := Logger{level: new(slog.LevelVar), Recent: &Recent{}, queue: &logQueue{root: log.Handler()}}
	l.Logger = slog.New(newWarningLimiter(queuedHandler{l.queue.root, l.queue}))
	return l
}

// SetLevel sets the level to debug, info, warn or error, and returns the previous level.
func (l Logger) SetLevel(name string) (before string, err error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(name)); err != nil {
		return "", fmt.Errorf("invalid log level %q: use debug, info, warn or error", name)
	}
	before = strings.ToLower(l.level.Level().String())
	l.level.Set(level)
	return before, nil
}

const (
	// repeatEvery is the minimum time between two log lines with the same warning.
	repeatEvery = 10 * time.Minute
	// repeatKinds limits how many different warnings with the same message are logged in that time, so that a port scan from
	// many addresses does not fill the disk.
	repeatKinds = 10
	// infoMax limits the lines of level info with the same message in that time. The start of a large cluster needs one for each member.
	// Without a limit, a node that connects again and again would fill the disk.
	infoMax = 3000
)

// warningLimiter is a slog.Handler that logs a warning once, then counts it for ten minutes. The next line has the count in the
// attribute "repeated". Two warnings are the same if their messages and attributes are equal, apart from ports and the text of
// errors. Errors are limited in the same way. Of level info, there is only a limit for each message. The attributes note and omitted
// show that lines are missing.
type warningLimiter struct {
	slog.Handler
	with string // the attributes from WithAttrs and WithGroup
	*warnings
}

// warnings is shared by all handlers that were derived from one.
type warnings struct {
	mu     sync.Mutex          // guards logged
	logged map[string]*warning // by message and attributes; for each message alone, the number of its lines
}

type warning struct {
	since time.Time
	count int
}

func newWarningLimiter(h slog.Handler) slog.Handler {
	return &warningLimiter{Handler: h, warnings: &warnings{logged: map[string]*warning{}}}
}

// Handle logs or counts a record.
func (l *warningLimiter) Handle(ctx context.Context, record slog.Record) error {
	if record.Level == slog.LevelInfo {
		return l.handleInfo(ctx, record)
	}
	if record.Level < slog.LevelWarn {
		return l.Handler.Handle(ctx, record)
	}
	key := record.Message + l.with
	record.Attrs(func(a slog.Attr) bool {
		key += identity(a)
		return true
	})
	count, log := l.add(record.Time, record.Message, key)
	if !log {
		return nil
	}
	if count > 0 {
		record = record.Clone()
		record.AddAttrs(slog.Int("repeated", count))
	}
	return l.Handler.Handle(ctx, record)
}

func (l *warningLimiter) handleInfo(ctx context.Context, record slog.Record) error {
	n, omitted := l.addInfo(record.Time, record.Message)
	if n > infoMax {
		return nil
	}
	if n == infoMax || omitted > 0 {
		record = record.Clone()
	}
	if n == infoMax {
		record.AddAttrs(slog.String("note", "no more lines like this for up to 10 minutes"))
	}
	if omitted > 0 {
		record.AddAttrs(slog.Int("omitted", omitted))
	}
	return l.Handler.Handle(ctx, record)
}

// addInfo counts a record of level info. It returns how many there were with this message in the present period, and for the first one, how
// many were not logged in the last period.
func (w *warnings) addInfo(now time.Time, message string) (n, omitted int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.logged["\x01"+message]
	if all == nil || now.Sub(all.since) >= repeatEvery {
		if all != nil {
			omitted = max(0, all.count-infoMax)
		}
		all = &warning{since: now}
		w.logged["\x01"+message] = all
	}
	all.count++
	return all.count, omitted
}

// add counts a warning. It returns whether to log it, and how many equal ones were not logged since the last line.
func (w *warnings) add(now time.Time, message, key string) (count int, log bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.logged["\x00"+message]
	if all == nil || now.Sub(all.since) >= repeatEvery {
		maps.DeleteFunc(w.logged, func(_ string, old *warning) bool { return now.Sub(old.since) >= 2*repeatEvery })
		all = &warning{since: now}
		w.logged["\x00"+message] = all
	}
	before := w.logged[key]
	if before != nil && now.Sub(before.since) < repeatEvery {
		before.count++
		return 0, false
	}
	if all.count >= repeatKinds {
		return 0, false
	}
	all.count++
	w.logged[key] = &warning{since: now}
	if before != nil {
		count = before.count
	}
	return count, true
}

// WithAttrs returns a handler that adds these attributes to each record.
func (l *warningLimiter) WithAttrs(attrs []slog.Attr) slog.Handler {
	var with strings.Builder
	with.WriteString(l.with)
	for _, a := range attrs {
		with.WriteString(identity(a))
	}
	return &warningLimiter{l.Handler.WithAttrs(attrs), with.String(), l.warnings}
}

// WithGroup returns a handler that adds a group to each record.
func (l *warningLimiter) WithGroup(name string) slog.Handler {
	return &warningLimiter{l.Handler.WithGroup(name), l.with + "\x00" + name, l.warnings}
}

// varying lists the attributes that can differ between two equal warnings.
var varying = []string{"err", "in", "held", "link"}

// identity returns the part of an attribute that equal warnings have in common.
func identity(a slog.Attr) string {
	if slices.Contains(varying, a.Key) {
		return ""
	}
	value := a.Value.String()
	if host, _, err := net.SplitHostPort(value); err == nil {
		value = host
	}
	return "\x00" + a.Key + "=" + value
}
