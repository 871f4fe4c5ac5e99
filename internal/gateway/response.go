package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/base/human"
	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// response writes results as JSON or as a table. Errors of writing are ignored: the client is gone, which cancels the call.
type response struct {
	http.ResponseWriter
	table bool
	began bool // the status was sent
}

func newResponse(w http.ResponseWriter, r *http.Request) *response {
	return &response{ResponseWriter: w, table: wantsTable(r)}
}

func wantsTable(r *http.Request) bool { return strings.HasPrefix(r.Header.Get("Accept"), "text/plain") }

// outcome is the beginning of each JSON response, and of the last line of a stream.
type outcome struct {
	OK      bool   `json:"ok"`
	Problem string `json:"problem"`
	Code    string `json:"code,omitempty"` // set if nothing was sent
}

// begin sends the status unless it was sent, and gives the client time for the next part.
func (w *response) begin(status int) {
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(TransferTime))
	if w.began {
		return
	}
	w.began = true
	h := w.Header()
	h.Set("X-Content-Type-Options", "nosniff") // a browser must not treat a reply as a page
	h.Set("Cache-Control", "no-store")
	switch {
	case w.table:
		h.Set("Content-Type", "text/plain; charset=utf-8")
	case status == http.StatusAccepted:
		h.Set("Content-Type", "application/x-ndjson")
	default:
		h.Set("Content-Type", "application/json")
	}
	w.WriteHeader(status)
}

func (w *response) fail(status int, code, problem string) {
	w.begin(status)
	if w.table {
		fmt.Fprintln(w, "failed:", visible(problem)) //nolint:gosec // it is text/plain with nosniff
		return
	}
	_ = json.NewEncoder(w).Encode(outcome{Problem: problem, Code: code}) //nolint:errchkjson // see response
}

// call makes the call and writes its results.
func (w *response) call(ctx context.Context, calls *rpc.Service, c *call) error {
	if c.stream {
		return calls.MulticallStream(ctx, c.MulticallRequest, func(r *starlingv1.MulticallStreamResponse) error { return w.stream(c, r) })
	}
	r, err := calls.Multicall(ctx, c.MulticallRequest)
	if err != nil {
		return err
	}
	status, problem := c.judge(r.GetSummary(), r.GetSnapshot())
	w.begin(status)
	if !w.table {
		return w.json(&outcome{OK: problem == "", Problem: problem}, r)
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NODE\tVERDICT\tEXECUTED\tSTAGE\tTIME\tREPLY OR REASON")
	for _, v := range slices.Concat(r.GetVerdicts(), r.GetExtra()) {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", visible(v.GetName()), visible(v.GetVerdict()), visible(v.GetExecuted()), visible(v.GetStage()),
			human.Duration(v.GetElapsedSeconds()), visible(api.DescribeResult(v)))
	}
	_ = t.Flush()
	summarize(w, r.GetSummary(), r.GetSnapshot(), problem)
	return nil
}

// stream writes one result, or the end. The status is sent before the outcome is known, so it is never 200.
func (w *response) stream(c *call, r *starlingv1.MulticallStreamResponse) (err error) {
	w.begin(http.StatusAccepted)
	end, problem := r.GetEnd(), ""
	if end != nil {
		_, problem = c.judge(end.GetSummary(), end.GetSnapshot())
	}
	switch v := r.GetVerdict(); {
	case v != nil && w.table:
		fmt.Fprintln(w, visible(fmt.Sprintf("%-9s %-20s %-13s %-6s %s", human.Duration(v.GetElapsedSeconds()), v.GetName(), v.GetVerdict(), v.GetExecuted(), api.DescribeResult(v))))
	case v != nil:
		err = w.json(nil, r)
	case w.table:
		summarize(w, end.GetSummary(), end.GetSnapshot(), problem)
	default:
		err = w.json(&outcome{OK: problem == "", Problem: problem}, r)
	}
	return cmp.Or(err, http.NewResponseController(w.ResponseWriter).Flush())
}

// json writes one line with the fields of the outcome, if there is one, and those of the message.
func (w *response) json(o *outcome, m proto.Message) error {
	text, err := api.MarshalJSON(m)
	if err != nil {
		return fmt.Errorf("encode the results: %w", err)
	}
	for i, c := range text { // they can only be white space, in the JSON of a reply
		if c == '\n' || c == '\r' {
			text[i] = ' '
		}
	}
	if o != nil {
		first, _ := json.Marshal(o) //nolint:errchkjson // it has only text and a boolean
		fmt.Fprintf(w, "%s,", bytes.TrimSuffix(first, []byte("}")))
		text = text[1:]
	}
	_, _ = w.Write(append(text, '\n'))
	return nil
}

func summarize(w io.Writer, s *starlingv1.Summary, list *starlingv1.Snapshot, problem string) {
	fmt.Fprintf(w, "\n%s\n", api.DescribeSummary(s))
	if stale := api.DescribeStale(list); stale != "" {
		fmt.Fprintln(w, stale)
	}
	if problem != "" {
		fmt.Fprintln(w, "failed:", visible(problem))
	}
}

// judge returns the status of the response, and the reason if it is not 200.
func (c *call) judge(s *starlingv1.Summary, list *starlingv1.Snapshot) (status int, problem string) {
	outcome, problem := api.Outcome(s, list, c.expect)
	switch {
	case outcome == api.OutcomeAll:
		return http.StatusOK, ""
	case outcome == api.OutcomeUnknown, s.GetAsked() == 0:
		return http.StatusServiceUnavailable, problem
	default:
		return http.StatusBadGateway, problem
	}
}

// visible replaces the characters with which a reply could change a terminal or the table.
func visible(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) {
			return utf8.RuneError
		}
		return r
	}, text)
}
