package node

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

// logLines logs through the handler at given times and returns the lines.
func logLines(t *testing.T, log func(at func(minutes int, level slog.Level, message string, args ...any))) []string {
	t.Helper()
	var out bytes.Buffer
	h := newWarningLimiter(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey || a.Key == slog.LevelKey {
			return slog.Attr{}
		}
		return a
	}}))
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	log(func(minutes int, level slog.Level, message string, args ...any) {
		r := slog.NewRecord(start.Add(time.Duration(minutes)*time.Minute), level, message, 0)
		r.Add(args...)
		if err := h.Handle(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	})
	return strings.Split(strings.TrimSpace(out.String()), "\n")
}

func TestARepeatedWarningIsLoggedOnceThenCounted(t *testing.T) {
	got := logLines(t, func(at func(int, slog.Level, string, ...any)) {
		for port := range 100 { // the port and the error differ each time
			at(port/20, slog.LevelWarn, "connection refused", "addr", fmt.Sprintf("10.0.0.1:%d", 40000+port), "why", "closed", "err", port)
		}
		at(5, slog.LevelWarn, "connection refused", "addr", "10.0.0.2:1", "why", "closed")
		at(6, slog.LevelInfo, "member changed", "peer", "a")
		at(7, slog.LevelInfo, "member changed", "peer", "a")
		at(12, slog.LevelWarn, "connection refused", "addr", "10.0.0.1:1", "why", "closed")
	})
	want := []string{
		`msg="connection refused" addr=10.0.0.1:40000 why=closed err=0`,
		`msg="connection refused" addr=10.0.0.2:1 why=closed`,
		`msg="member changed" peer=a`,
		`msg="member changed" peer=a`,
		`msg="connection refused" addr=10.0.0.1:1 why=closed repeated=99`,
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestWarningsAboutManyAddressesAreLimited(t *testing.T) {
	got := logLines(t, func(at func(int, slog.Level, string, ...any)) {
		for i := range 10000 {
			at(0, slog.LevelWarn, "connection refused", "addr", fmt.Sprintf("10.0.%d.%d:1", i/250, i%250))
		}
		at(0, slog.LevelWarn, "certificate expires soon")
	})
	if len(got) > repeatKinds+1 || !strings.Contains(got[len(got)-1], "certificate") {
		t.Errorf("%d lines, the last is %s", len(got), got[len(got)-1])
	}
}

func TestANodeThatConnectsAgainAndAgainDoesNotFillTheDisk(t *testing.T) {
	got := logLines(t, func(at func(int, slog.Level, string, ...any)) {
		for i := range 3 * infoMax {
			at(0, slog.LevelInfo, "peer connected", "peer", i)
		}
		at(1, slog.LevelInfo, "member changed")
		at(10, slog.LevelInfo, "peer connected")
		at(11, slog.LevelInfo, "peer connected")
	})
	end := got[max(0, len(got)-4):]
	if len(got) != infoMax+3 || !strings.Contains(end[0], "no more lines") || end[1] != `msg="member changed"` || !strings.HasSuffix(end[2], fmt.Sprintf("omitted=%d", 2*infoMax)) || end[3] != `msg="peer connected"` {
		t.Errorf("%d lines, the last are %q", len(got), end)
	}
}

func TestTheLastLinesAreKept(t *testing.T) {
	var r Recent
	if got := r.Lines(); len(got) != 0 {
		t.Errorf("%d bytes before the first line", len(got))
	}
	var all strings.Builder
	for i := range 80 {
		line := fmt.Sprintf("%d%s\n", i, strings.Repeat("x", 997*i%20000))
		all.WriteString(line)
		if n, err := r.Write([]byte(line)); n != len(line) || err != nil {
			t.Fatal(n, err)
		}
		got := string(r.Lines())
		if !strings.HasSuffix("\n"+all.String(), "\n"+got) || all.Len() < recentMax && got != all.String() || len(got) < min(all.Len(), recentMax-20010) {
			t.Fatalf("after %d bytes, the last %d bytes are wrong", all.Len(), len(got))
		}
	}
	if _, err := r.Write(bytes.Repeat([]byte("12345678\n"), recentMax)); err != nil || len(r.Lines()) < recentMax-9 || len(r.Lines()) >= recentMax {
		t.Errorf("after a long text: %v, %d bytes", err, len(r.Lines()))
	}
}
