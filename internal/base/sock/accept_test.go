package sock_test

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/sock"
)

func TestAcceptTriesAgainLessAndLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun, attempts, failures, firsts := time.Now(), 0, 0, 0
		_, err := sock.Accept(t.Context(), func() (net.Conn, error) {
			if attempts++; time.Since(begun) >= 10*time.Second {
				return nil, net.ErrClosed
			}
			return nil, syscall.EMFILE
		}, func(err error, first bool) {
			failures++
			if first {
				firsts++
			}
			if !errors.Is(err, syscall.EMFILE) {
				t.Errorf("got %v", err)
			}
		})
		if !errors.Is(err, net.ErrClosed) || failures != attempts-1 || firsts != 1 {
			t.Errorf("got %v, %d failures, %d of them the first, after %d attempts", err, failures, firsts, attempts)
		}
		if attempts < 10 || attempts > 20 {
			t.Errorf("%d attempts in 10 s", attempts)
		}
	})
}
