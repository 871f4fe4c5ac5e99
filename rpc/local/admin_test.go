package local

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
)

// fakeAdmin serves two methods.
type fakeAdmin struct {
	starlingv1connect.UnimplementedAdminServiceHandler
}

func (fakeAdmin) Drain(context.Context, *starlingv1.DrainRequest) (*starlingv1.DrainResponse, error) {
	return &starlingv1.DrainResponse{Open: 7}, nil
}

func (fakeAdmin) SetFault(context.Context, *starlingv1.SetFaultRequest) (*starlingv1.SetFaultResponse, error) {
	return nil, api.Errorf(api.FaultsOff, "fault injection is disabled")
}

func TestOperatorsHaveTheirOwnSocket(t *testing.T) {
	path := filepath.Join(socketdir.New(t), "admin.sock")
	srv, err := ListenAdmin(t.Context(), path, fakeAdmin{}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := srv.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	defer wg.Wait()
	defer cancel()
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
	if code, got := post(t, path, "starling.v1.AdminService/Drain", `{}`); code != 200 || at(t, got, "open") != 7.0 {
		t.Errorf("Drain returned HTTP %d: %v", code, got)
	}
	for method, want := range map[string]string{"SetFault": "FAULTS_OFF", "RpcService": "no method"} {
		if code, got := post(t, path, "starling.v1.AdminService/"+method, `{"fault":{}}`); code < 400 || !strings.Contains(at(t, got, "message").(string)+at(t, got, "details", 0, "debug", "reason").(string), want) {
			t.Errorf("%s returned HTTP %d: %v, want %s", method, code, got, want)
		}
	}
	if code, got := post(t, path, "starling.v1.AdminService/Leave", `{"drain":5}`); code != 400 || !strings.Contains(at(t, got, "message").(string), `"500ms"`) {
		t.Errorf("a duration as a number: HTTP %d: %v", code, got)
	}
}
