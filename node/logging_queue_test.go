package node

import (
	"bytes"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/config"
)

// stalled is the reader of a log that reads nothing until it is resumed.
type stalled struct {
	resume chan struct{}
	text   bytes.Buffer
}

func (s *stalled) Write(line []byte) (int, error) {
	<-s.resume
	return s.text.Write(line)
}

func TestALogThatIsNotReadDropsLinesAndCountsThem(t *testing.T) {
	for name, open := range map[string]func(*stalled) Logger{
		"of a sidecar": func(w *stalled) Logger { return NewLogger(w, config.Log{Level: "info"}) },
		"of a program": func(w *stalled) Logger { return UseLogger(slog.New(slog.NewTextHandler(w, nil))) },
	} {
		synctest.Test(t, func(t *testing.T) {
			w, began := &stalled{resume: make(chan struct{})}, time.Now()
			log := open(w)
			for i := range 1 + logQueueMax + 7 { // the first one is being written
				log.With("part", "test").Info("line", "number", i)
			}
			log.queue.flush()
			if took := time.Since(began); took > logWait+logFlush || log.queue.droppedLines() != 7 {
				t.Errorf("%s: %d lines were dropped within %v", name, log.queue.droppedLines(), took)
			}
			close(w.resume)
			log.queue.flush()
			log.Info("afterwards")
			lines := strings.Split(strings.TrimSpace(w.text.String()), "\n")
			if n := len(lines); n != logQueueMax+3 || !strings.HasSuffix(lines[n-2], "lines=7") {
				t.Errorf("%s: the log has %d lines, and ends with %q", name, n, lines[n-2:])
			}
		})
	}
}

func TestLinesCountAsDroppedAfterTheReaderOfTheLogHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, writer := io.Pipe()
		reader.Close()
		log := NewLogger(writer, config.Log{Level: "info"})
		log.Info("first")
		log.Info("second")
		log.queue.flush()
		if got := log.queue.droppedLines(); got != 2 {
			t.Errorf("%d lines count as dropped, want 2", got)
		}
	})
}
