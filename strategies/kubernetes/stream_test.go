package kubernetes

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/klog/v2"

	"github.com/starlingmesh/starling/strategies/kubernetes/delegate"
)

// play is an API server in virtual time that gives a list of responses, and then keeps each watch open. A response is
// a status, "reset", or words for its body: a duration is a pause, and eventOf explains the others.
type play struct {
	began time.Time

	mu        sync.Mutex // guards the rest
	responses []string
	log       []entry
}

// entry is a request or a report.
type entry struct {
	at   time.Duration
	text string
}

func eventOf(word string) string {
	const slice = `{"type": %q, "object": {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
		"metadata": {"name": %q, "resourceVersion": %[2]q}, "endpoints": [{"addresses": ["10.0.0.%[2]s"]}]}}`
	switch word[0] {
	case '+': // a slice with one pod is added at this version
		return fmt.Sprintf(slice, "ADDED", word[1:])
	case '-':
		return fmt.Sprintf(slice, "DELETED", word[1:])
	case '@':
		return fmt.Sprintf(slice, "BOOKMARK", word[1:])
	default:
		return map[string]string{
			"listed": endOfList, "expired": expired, "gone": strings.Replace(expired, "Expired", "Gone", 1),
			"list": `{"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSliceList", "metadata": {"resourceVersion": "8"}}`,
		}[word]
	}
}

func (p *play) note(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log = append(p.log, entry{time.Since(p.began), text})
}

func (p *play) next() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.responses) == 0 {
		return "24h"
	}
	response := p.responses[0]
	p.responses = p.responses[1:]
	return response
}

func (p *play) RoundTrip(r *http.Request) (*http.Response, error) {
	q := r.URL.Query()
	kind := "list"
	if q.Has("watch") {
		kind = "watch"
	}
	p.note(kind + q.Get("resourceVersion"))
	words := p.next()
	if words == "reset" {
		return nil, io.EOF
	}
	response := &http.Response{Header: http.Header{"Content-Type": {"application/json"}}, Body: http.NoBody}
	if response.StatusCode, _ = strconv.Atoi(words); response.StatusCode > 0 {
		return response, nil
	}
	body, stream := io.Pipe()
	response.StatusCode = http.StatusOK
	response.Body = body
	go func() {
		defer func() { stream.CloseWithError(r.Context().Err()) }()
		for word := range strings.FieldsSeq(words) {
			pause, err := time.ParseDuration(word)
			if err != nil {
				_, _ = io.WriteString(stream, eventOf(word))
			}
			select {
			case <-time.After(pause):
			case <-r.Context().Done():
				return
			}
		}
	}()
	return response, nil
}

func (p *play) report(u delegate.Update) {
	if u.Err != nil {
		p.note("failed: " + u.Err.Error())
	} else {
		p.note(fmt.Sprint("pods", len(u.Candidates)))
	}
}

// playFor runs a watcher for some time, and returns its requests and reports.
func playFor(t *testing.T, d time.Duration, responses ...string) (log []entry) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := &play{began: time.Now(), responses: responses}
		ctx, cancel := context.WithTimeout(t.Context(), d)
		defer cancel()
		watcherOf(t, p).run(ctx, p.report)
		if took := time.Since(p.began); took != d {
			t.Errorf("the watcher ended after %v, want %v", took, d)
		}
		log = p.log
	})
	return log
}

// wantLog compares entries, of which failures have no text, and ends the test if they differ.
func wantLog(t *testing.T, log []entry, want string) {
	t.Helper()
	var words []string
	for _, e := range log {
		word, _, _ := strings.Cut(e.text, ":")
		words = append(words, word)
	}
	if got := strings.Join(words, " "); got != want {
		t.Fatalf("got %s, want %s; the log is %v", got, want, log)
	}
}

func wantEntry(t *testing.T, e entry, at time.Duration, text string) {
	t.Helper()
	if e.at != at || !strings.Contains(e.text, text) {
		t.Errorf("got %q after %v, want %q after %v", e.text, e.at, text, at)
	}
}

func TestChangesAreCollectedForAMomentAndBookmarksAreNotReported(t *testing.T) {
	log := playFor(t, time.Minute, "+1 listed 1s @8 1s +9 10ms +10 1s -9 1h")

	wantLog(t, log, "watch pods1 pods3 pods2")
	wantEntry(t, log[2], 2*time.Second+collectFor+collectForEach, "pods3")
}

func TestAServerThatStallsIsAFailure(t *testing.T) {
	const longest = 2 * (watchTimeout + requestTimeout)
	for want, c := range map[string]struct {
		responses []string
		at        time.Duration
	}{
		"sent nothing for 30s":                   {[]string{"+1 10s +2 1h"}, 40 * time.Second},
		"ended before the list":                  {[]string{"+1 10s"}, 10 * time.Second},
		"did not end the watch in time":          {[]string{"listed 1h"}, longest},
		"deadline exceeded":                      {[]string{"422", "1h"}, requestTimeout},
		"currently unable to handle the request": {[]string{"422", "503"}, 0},
	} {
		log := playFor(t, c.at+time.Millisecond, c.responses...)
		wantEntry(t, log[len(log)-1], c.at, want)
	}
}

func TestAnExpiredVersionIsReplacedAtOnceAndIsNoFailure(t *testing.T) {
	for _, event := range []string{"expired", "gone"} {
		log := playFor(t, time.Minute, "listed 5s "+event, "listed 1h")

		wantLog(t, log, "watch pods0 watch pods0")
		wantEntry(t, log[2], 5*time.Second, "watch")
	}
}

func TestAWatchThatExpiresRightAfterAnOutageIsReplacedAtOnce(t *testing.T) {
	log := playFor(t, time.Minute, "listed 5s", "429", "expired", "listed 1h")

	wantLog(t, log, "watch pods0 watch7 failed watch7 pods0 failed watch pods0")
	wantEntry(t, log[7], log[6].at, "watch")
}

func TestAWatchWithoutAResponseIsNeverReportedAsWorking(t *testing.T) {
	log := playFor(t, time.Minute, "listed 5s", "reset", "listed 1h")

	wantLog(t, log, "watch pods0 watch7 failed watch pods0")
	wantEntry(t, log[3], log[2].at, "no response from the API server")
}

func TestAFailedWatchIsFollowedByAPause(t *testing.T) {
	log := playFor(t, time.Minute, "listed 5s", "503", "listed 1h")

	wantLog(t, log, "watch pods0 watch7 failed watch pods0")
	if log[4].at == log[3].at {
		t.Errorf("the watcher asks again at once: %v", log)
	}
}

func TestThePauseIsShortAgainOnlyAfterALongWatch(t *testing.T) {
	for lasts, isShort := range map[time.Duration]bool{requestTimeout: true, 2 * time.Second: false} {
		log := playFor(t, 3*time.Minute, "503", "503", "503", "503", "listed "+lasts.String())

		wantLog(t, log, "watch failed watch failed watch failed watch failed watch pods0 watch7 pods0")
		if pause := log[10].at - log[9].at - lasts; (pause < 2*time.Second) != isShort {
			t.Errorf("after a watch of %v, the pause is %v", lasts, pause)
		}
	}
}

func TestOnlyTwoWatchesInARowThatEndAtOnceAndEmptyAreAFailure(t *testing.T) {
	for _, worked := range []string{"1s", "@8"} {
		log := playFor(t, 5*time.Minute, "listed", worked, "")
		if text := fmt.Sprint(log); strings.Contains(text, "failed") {
			t.Errorf("with %s between them: %s", worked, text)
		}
	}

	log := playFor(t, 5*time.Minute, "listed", "", "listed 500ms", "listed 1h")

	wantLog(t, log, "watch pods0 watch7 pods0 failed watch failed watch pods0")
	wantEntry(t, log[8], log[7].at+shortWatch, "pods0")
}

func TestAListAfterAStreamedOneMustBeCurrent(t *testing.T) {
	log := playFor(t, time.Minute, "listed 5s expired", "500", "list")

	wantLog(t, log, "watch pods0 watch list watch8 pods0")
}

func TestAWatcherThatIsStartedAgainReadsAllPodsAndKeepsNoneMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &play{responses: []string{"+1 listed 1h", "listed 1h"}}
		w := watcherOf(t, roundTrip(func(r *http.Request) (*http.Response, error) {
			seconds, _ := strconv.Atoi(r.URL.Query().Get("timeoutSeconds"))
			if seconds < 300 || seconds > 600 || klog.FromContext(r.Context()).GetSink() != nil {
				t.Errorf("the watch lasts for %d seconds, or client-go logs its errors too", seconds)
			}
			if r.URL.Query().Get("labelSelector") != "app=cart" {
				t.Errorf("%s lacks the selector", r.URL)
			}
			return p.RoundTrip(r)
		}))
		w.cfg.LabelSelector = "app=cart"

		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			w.run(ctx, p.report)
			cancel()
			if u := w.update(nil); u.Version != 0 || len(u.Candidates) > 0 {
				t.Errorf("after its end, it has %+v", u)
			}
		}

		wantLog(t, p.log, "watch pods1 watch pods0")
	})
}

func TestAnUpdateWithPodsHasAVersionAndALimitedNumberOfSkippedOnes(t *testing.T) {
	w := &watcher{version: "not a number", objects: map[string][]pod{}}
	for i := range skippedMax + 1 {
		p := pod{why: "it has no port",
			Key: ip(i)}
		w.objects[p.Key] = []pod{p}
	}
	if u := w.update(nil); u.Version != 1 || len(u.Skipped) != skippedMax {
		t.Errorf("got the version %d and %d skipped pods", u.Version, len(u.Skipped))
	}
}
