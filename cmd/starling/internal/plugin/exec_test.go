package plugin

import (
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"
)

// serveSPDY runs a command for a user who may not use WebSockets. With isCut, the connection ends before the command.
func serveSPDY(w http.ResponseWriter, r *http.Request, isCut bool) {
	if r.Method != http.MethodPost {
		http.Error(w, "no WebSockets", http.StatusForbidden)
		return
	}
	w.Header().Set(httpstream.HeaderProtocolVersion, "v4.channel.k8s.io")
	opened := make(chan httpstream.Stream, 3)
	conn := spdy.NewResponseUpgrader().UpgradeResponse(w, r, func(s httpstream.Stream, replied <-chan struct{}) error {
		go func() {
			<-replied
			opened <- s
		}()
		return nil
	})
	defer conn.Close()
	streams := map[string]httpstream.Stream{}
	for range cap(opened) {
		s := <-opened
		streams[s.Headers().Get(corev1.StreamType)] = s
	}
	_, _ = io.WriteString(streams[corev1.StreamTypeStdout], "first batch")
	if !isCut {
		_, _ = io.WriteString(streams[corev1.StreamTypeError], `{"status": "Success"}`)
	}
}

func TestAConnectionThatEndsBeforeItsCommandIsAFailure(t *testing.T) {
	c := &cluster{t: t}

	c.wantOutput("multicall m --pod spdy-cut", "first batch", "may have run")
	c.wantOutput("multicall m --pod closes", "{}", "may have run")

	if out := c.wantOutput("multicall m --pod spdy", "first batch"); strings.Contains(out, "Error") {
		t.Errorf("a command that has succeeded failed: %s", out)
	}
}

func TestDebugDoesNotReportHalfAnArchiveAsWritten(t *testing.T) {
	t.Chdir(t.TempDir())
	c := &cluster{t: t}

	c.wantOutput("debug --pod killed", "Error: pod killed: exit code 137")
}

func TestDebugChecksTheArchiveDespiteASuccess(t *testing.T) {
	t.Chdir(t.TempDir())
	var archive strings.Builder
	if err := gzip.NewWriter(&archive).Close(); err != nil {
		t.Fatal(err)
	}
	whole := &cluster{t: t, outputs: map[string]string{"debug": archive.String()}}
	cut := &cluster{t: t, outputs: map[string]string{"debug": archive.String()[:archive.Len()-1]}}

	whole.wantOutput("debug --pod whole", "wrote")
	cut.wantOutput("debug --pod succeeds", "is incomplete")
	cut.wantOutput("debug --pod closes", "may have run")
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestAStreamEndsWhenItCannotBeWritten(t *testing.T) {
	c := &cluster{t: t, out: fullDisk{}}

	c.wantOutput("subscribe t --pod endless", "no space left")
}
