package health

import (
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestACheckPassesAgainOnlyWhenNoneOfItsFindingsFails(t *testing.T) {
	var out strings.Builder
	log, logged := slog.New(slog.NewTextHandler(&out, nil)), failureLog{}
	for _, step := range []struct {
		hints          string // of the failed findings
		failed, passed int    // new lines
	}{{"a", 1, 0}, {"a", 0, 0}, {"b", 1, 0}, {"a b", 0, 0}, {"a", 0, 0}, {"", 0, 1}, {"", 0, 0}, {"a", 1, 0}} {
		findings := []Finding{{OK: true, What: "check"}}
		for hint := range strings.FieldsSeq(step.hints) {
			findings = append(findings, Finding{What: "check", Fix: hint})
		}
		out.Reset()
		logged.update(log, findings)
		failed, passed := strings.Count(out.String(), "check failed"), strings.Count(out.String(), "passed again")
		if failed != step.failed || passed != step.passed {
			t.Errorf("want %+v, got:\n%s", step, out.String())
		}
	}
}

func TestTheLogRemembersALimitedNumberOfHints(t *testing.T) {
	logged := failureLog{}
	for i := range 3 * hintsMax {
		logged.update(slog.New(slog.DiscardHandler), []Finding{{What: "check", Fix: strconv.Itoa(i)}})
	}
	if got := len(logged["check"].hints); got > hintsMax+1 {
		t.Errorf("it remembers %d hints, want about %d at most", got, hintsMax)
	}
}

func TestALastingFindingIsOneLineAndKeepsItsHint(t *testing.T) {
	f := Facts{Now: time.Date(2027, 5, 1, 12, 0, 0, 0, time.UTC)}
	f.CertificateFrom = f.Now.Add(time.Hour)
	f.CertificateEnds = f.Now.AddDate(1, 0, 0)
	f.RefusedRenewal = errors.Join(errors.New("first"), errors.New("second"))
	_, before := Check(f)

	f.Now = f.Now.Add(logEvery)
	_, after := Check(f)
	for i, finding := range after {
		if finding.Fix != before[i].Fix || strings.Contains(finding.Saw, "\n") {
			t.Errorf("want one line and the hint %q, got %+v", before[i].Fix, finding)
		}
	}
}
