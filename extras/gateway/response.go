package gateway

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/extras/forward"
	"github.com/starlingmesh/starling/internal/base/human"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// response writes results as JSON or as a table. Errors of writing are ignored: the client is gone.
type response struct {
	http.ResponseWriter
	table  bool
	status int // 0 until it is sent
	// isAccepted means that the whole response was sent before the call.
	isAccepted bool
	followUp   string // what makes up for a request that was not sent, as in NodeVerdict

	// These are for the log.
	isSent, isRolling, succeeded bool
	facts                        []any
}

func newResponse(w http.ResponseWriter, r *http.Request) *response {
	return &response{ResponseWriter: w, table: wantsTable(r)}
}

// wantsTable reports whether the caller prefers text to JSON.
func wantsTable(r *http.Request) bool {
	accept := r.Header.Get("Accept")
	quality := map[string]float64{}
	for item := range strings.SplitSeq(accept, ",") {
		kind, parameters, _ := mime.ParseMediaType(item)                        // an invalid item has no type
		quality[kind], _ = strconv.ParseFloat(cmp.Or(parameters["q"], "1"), 64) // an invalid number is 0
	}
	return strings.HasPrefix(accept, "text/plain") && quality["text/plain"] > quality[api.JSONContentType]
}

func (w *response) note(facts ...any) { w.facts = append(w.facts, facts...) }

// outcome is the beginning of each JSON response, and of the last line of a stream.
type outcome struct {
	OK       bool     `json:"ok"`
	Problem  string   `json:"problem"`
	Code     string   `json:"code,omitempty"`      // set if nothing was sent
	FollowUp string   `json:"follow_up,omitempty"` // what makes up for that
	Dropped  []string `json:"dropped_headers,omitempty"`
}

// begin sends the status unless it was sent, and gives the client time for the next part.
func (w *response) begin(status int) {
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(TransferTime))
	if w.status != 0 {
		return
	}
	w.status = status
	h := w.Header()
	h.Set("X-Content-Type-Options", "nosniff") // a browser must not treat a reply as a page
	h.Set("Cache-Control", "no-store")
	switch {
	case w.table:
		h.Set("Content-Type", "text/plain; charset=utf-8")
	case status == http.StatusAccepted && !w.isAccepted:
		h.Set("Content-Type", "application/x-ndjson")
	default:
		h.Set("Content-Type", "application/json")
	}
	w.WriteHeader(status)
}

// accept sends the whole response for a call that has not begun. The handler continues, so that the call keeps its
// place in the limits of the gateway.
func (w *response) accept(r *http.Request) {
	text := `{"accepted":true}` + "\n"
	if w.table {
		text = "accepted; the log of the gateway will have the outcome\n"
	}
	w.isAccepted = true
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	w.Header().Set("Connection", "close") // a further request on it would wait for the call
	w.begin(http.StatusAccepted)
	fmt.Fprint(w, text)
	_ = http.NewResponseController(w.ResponseWriter).Flush()
	if c, ok := r.Context().Value(connKey{}).(*tolerantConn); ok {
		_ = c.CloseWrite() // for clients that read until the end
	}
}

func (w *response) refuse(r *refusal) {
	w.note("code", r.err.Reason) // the text can quote the request
	if w.followUp != "" {
		w.note("follow_up", w.followUp)
	}
	if w.isAccepted {
		return
	}
	w.Header().Set("Connection", "close") // the body may be unread
	if r.status == http.StatusTooManyRequests || r.status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	w.begin(r.status)
	if w.table {
		fmt.Fprintln(w, "failed:", human.Visible(r.err.Text)) //nolint:gosec // it is text/plain with nosniff
		if w.followUp != "" {
			fmt.Fprintln(w, "follow-up:", w.followUp) //nolint:gosec // the same
		}
		return
	}
	o := outcome{Problem: r.err.Text, Code: string(r.err.Reason), FollowUp: w.followUp}
	_ = json.NewEncoder(w).Encode(o) //nolint:errchkjson // see response
}

// stream writes one result. The status is sent before the outcome is known, so it is never 200.
func (w *response) stream(v *starlingv1.NodeVerdict) {
	isFirst := w.status == 0
	w.begin(http.StatusAccepted)
	if isFirst && w.table {
		fmt.Fprintln(w, api.AlignResult(api.ResultColumns))
	}
	if w.table {
		forward.CutResponse(v)
		fmt.Fprintln(w, human.Visible(api.AlignResult(api.ResultRow(v))))
	} else {
		fmt.Fprint(w, `{"verdict":`)
		w.writeResult(v)
		fmt.Fprint(w, "}\n")
	}
	_ = http.NewResponseController(w.ResponseWriter).Flush()
}

// finish writes the outcome, and the results unless they were streamed.
func (w *response) finish(c *call, r *results) {
	status, problem := c.judge(r)
	w.isSent, w.isRolling, w.succeeded = true, c.GetRolling() != nil, problem == ""
	w.note("ok", w.succeeded)
	w.note(r.facts(c)...)
	if w.isAccepted {
		return
	}
	o := outcome{OK: w.succeeded, Problem: problem, Dropped: c.dropped}
	if c.stream {
		status = http.StatusAccepted
	}
	w.begin(status)
	switch {
	case w.table:
		if !c.stream {
			w.writeTable(slices.Concat(r.GetVerdicts(), r.GetExtra()))
		}
		w.summarize(r, o)
	case c.stream:
		end := &starlingv1.MulticallEnd{Snapshot: r.GetSnapshot(), Summary: r.GetSummary()}
		fmt.Fprintf(w, "%s,\"end\":%s}\n", openObject(o), encode(end).Text)
	default:
		fmt.Fprintf(w, "%s,", openObject(o))
		w.writeList("verdicts", r.GetVerdicts())
		w.writeList("extra", r.GetExtra())
		fmt.Fprintf(w, "\"snapshot\":%s,\"summary\":%s}\n", encode(r.GetSnapshot()).Text, encode(r.GetSummary()).Text)
	}
}

func (w *response) writeTable(list []*starlingv1.NodeVerdict) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, strings.Join(api.ResultColumns, "\t"))
	for _, v := range list {
		forward.CutResponse(v)
		row := api.ResultRow(v)
		for i := range row {
			row[i] = human.Visible(row[i])
		}
		fmt.Fprintln(t, strings.Join(row, "\t"))
	}
	_ = t.Flush()
}

//nolint:gosec // begin has set a content type that no browser runs
func (w *response) summarize(r *results, o outcome) {
	fmt.Fprintln(w)
	for _, line := range api.DescribeCourse(r.GetSummary(), r.GetVerdicts()) {
		fmt.Fprintln(w, human.Visible(line))
	}
	fmt.Fprintln(w, api.DescribeSummary(r.GetSummary()))
	if stale := api.DescribeStale(r.GetSnapshot()); stale != "" {
		fmt.Fprintln(w, stale)
	}
	if len(o.Dropped) > 0 {
		fmt.Fprintln(w, "dropped headers:", strings.Join(o.Dropped, ", "))
	}
	if o.Problem != "" {
		fmt.Fprintln(w, "failed:", human.Visible(o.Problem))
	}
}

func (w *response) writeList(name string, list []*starlingv1.NodeVerdict) {
	fmt.Fprintf(w, "%q:[", name)
	for i, v := range list {
		if i > 0 {
			fmt.Fprint(w, ",")
		}
		w.begin(w.status) // on a slow link, only each result must arrive in time
		w.writeResult(v)
	}
	fmt.Fprint(w, "],")
}

// bufferMax limits the buffer through which a reply is written, in bytes. With less, a large reply needs more system
// calls. Each slow caller holds one.
const bufferMax = 32 << 10

// writeResult writes a result as one line of JSON, with the field http if the application has responded. It makes no
// copy of the reply, whose JSON can be six times as large as what the memory budget has counted.
func (w *response) writeResult(v *starlingv1.NodeVerdict) {
	response := forward.CutResponse(v)
	e := encode(v)
	if response != nil {
		e.Text = slices.Concat(openObject(map[string]any{"http": response}), []byte(","), e.Text[1:])
	}
	buffer := bufio.NewWriterSize(oneLine{w}, min(e.Size(), bufferMax))
	e.Fill(buffer)
	_ = buffer.Flush()
}

// oneLine writes line ends as spaces. In JSON they can only be white space.
type oneLine struct{ io.Writer }

func (w oneLine) Write(text []byte) (n int, _ error) {
	for part := range slices.Chunk(text, bufferMax) {
		if bytes.IndexByte(part, '\n') >= 0 || bytes.IndexByte(part, '\r') >= 0 {
			part = bytes.ReplaceAll(part, []byte("\n"), []byte(" "))
			part = bytes.ReplaceAll(part, []byte("\r"), []byte(" "))
		}
		if _, err := w.Writer.Write(part); err != nil {
			return n, fmt.Errorf("write the response: %w", err)
		}
		n += len(part)
	}
	return n, nil
}

// openObject returns a JSON object without its closing brace.
func openObject(v any) []byte {
	text, _ := json.Marshal(v) //nolint:errchkjson // it has only text, numbers and booleans
	return bytes.TrimSuffix(text, []byte("}"))
}

// encode returns a message as JSON. If the message has no payload, its Text is complete.
func encode(m proto.Message) api.Encoded {
	e, err := api.EncodeHTTPResult(m)
	if err != nil { // the status is sent already
		problem := openObject(map[string]string{"problem": "encode the result: " + err.Error()})
		return api.Encoded{Text: append(problem, '}')}
	}
	return e
}
