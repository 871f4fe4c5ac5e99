package client_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/starlingmesh/starling/rpc/api/rawsession"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The role is lost and regained while the work stops. When the work has ended, the client gives the role back, so the response that waits
// is too old.
func TestNoTermBeginsAfterTheRoleWasGivenBack(t *testing.T) {
	var applications atomic.Int32
	c := dialFake(t, func(_ int, f *starlingv1.ClientFrame, _ *rawsession.Conn) []*starlingv1.ServerFrame {
		if f.GetStart().GetLead() == nil {
			return nil
		}
		update := func(leading bool) *starlingv1.ServerFrame {
			lead := &starlingv1.CallUpdate_Lead{Lead: &starlingv1.LeadResponse{Leading: leading, ValidSeconds: 3600}}
			return &starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Update{Update: &starlingv1.CallUpdate{Id: f.GetStart().GetId(), Update: lead}}}
		}
		if applications.Add(1) > 1 {
			return []*starlingv1.ServerFrame{update(true)}
		}
		return []*starlingv1.ServerFrame{update(true), update(false), update(true)}
	})
	terms := 0
	err := c.Lead(t.Context(), "billing", func(ctx context.Context) error {
		if terms++; terms == 1 {
			<-ctx.Done()
			if !errors.Is(context.Cause(ctx), client.ErrRoleLost) {
				t.Errorf("the first term ended with %v", context.Cause(ctx))
			}
			return c.JoinGroup(t.Context(), "g") // it returns after all earlier frames were received
		}
		if applications.Load() == 1 {
			t.Error("a term began although the client had given the role back, and had not applied again")
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
