package node

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestASourceThatHangsCostsOnlyItsOwnFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		released := make(chan struct{})
		files := collect(t.Context(), time.Minute, []debugSource{
			{"hangs", "", func(context.Context) ([]byte, error) { <-released; return nil, nil }},
			{"panics", "", func(context.Context) ([]byte, error) { panic("oh") }},
			{"fails", "", func(context.Context) ([]byte, error) { return nil, errors.New("no access") }},
			{"works", "", func(context.Context) ([]byte, error) { return []byte("text"), nil }},
		})
		close(released)
		var missing []string
		for _, f := range files {
			if f.GetError() != "" {
				missing = append(missing, f.GetName()+": "+f.GetError())
			}
		}
		if got := strings.Join(missing, "\n"); got != "hangs: not complete after 1m0s; this part of the sidecar may hang\npanics: reading it caused a panic\nfails: no access" {
			t.Errorf("missing:\n%s", got)
		}
		if string(files[3].GetData()) != "text" {
			t.Errorf("got %v", files[3])
		}
	})
}
