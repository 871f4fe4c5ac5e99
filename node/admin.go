package node

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	leaveDrain    = 5 * time.Second
	leaveDrainMax = 10 * time.Minute
	faultTime     = time.Minute
	pageKeep      = time.Hour
	pageKeepMax   = 24 * time.Hour
)

// admin serves AdminService on the socket for operators.
type admin struct{ *Node }

// Drain makes the node reject new calls, or accept them again.
func (a *admin) Drain(ctx context.Context, r *starlingv1.DrainRequest) (*starlingv1.DrainResponse, error) {
	if r.GetUndo() {
		a.calls.AwaitNotice(ctx)
	}
	if r.GetUndo() && a.life.State().Phase() == life.Leaving {
		return nil, api.ErrShuttingDown()
	}
	if r.GetTerminating() && !r.GetUndo() {
		return &starlingv1.DrainResponse{Open: uint32(a.calls.Terminate())}, nil
	}
	return &starlingv1.DrainResponse{Open: uint32(a.calls.Drain(!r.GetUndo()))}, nil
}

// Leave makes the node leave the cluster, and ends the process.
func (a *admin) Leave(_ context.Context, r *starlingv1.LeaveRequest) (*starlingv1.LeaveResponse, error) {
	drain, refused := api.Duration("drain", r.GetDrain(), leaveDrain, leaveDrainMax)
	if refused != nil {
		return nil, refused
	}
	err := a.leave(a.aborted, drain) //nolint:contextcheck // the node must finish even if the operator disconnects
	a.leaveOnce.Do(func() { close(a.leaving) })
	return &starlingv1.LeaveResponse{}, err
}

// ForgetMember removes members that will not return from all member lists.
func (a *admin) ForgetMember(ctx context.Context, r *starlingv1.ForgetMemberRequest) (*starlingv1.ForgetMemberResponse, error) {
	response, err := a.calls.Forget(ctx, r)
	if err != nil {
		return nil, err
	}
	for _, m := range response.GetMembers() {
		a.log.Info("member forgotten by an operator", "peer", m.GetName(), "id", m.GetNodeId())
	}
	return response, nil
}

// SetLogLevel changes the log level until the process ends.
func (a *admin) SetLogLevel(_ context.Context, r *starlingv1.SetLogLevelRequest) (*starlingv1.SetLogLevelResponse, error) {
	before, err := a.log.SetLevel(r.GetLevel())
	if err != nil {
		return nil, api.Errorf(api.BadRequest, "%v", err)
	}
	a.log.Info("log level changed", "from", before, "to", r.GetLevel())
	return &starlingv1.SetLogLevelResponse{Before: before}, nil
}

// SetFault disturbs the links to a peer for a limited time.
func (a *admin) SetFault(_ context.Context, r *starlingv1.SetFaultRequest) (*starlingv1.SetFaultResponse, error) {
	if !a.cfg.Faults.Allowed {
		return nil, api.Errorf(api.FaultsOff, "fault injection is disabled on this node: set faults.allowed to true in its configuration")
	}
	f := r.GetFault()
	peers, refused := a.peers(f.GetPeer())
	if refused != nil {
		return nil, refused
	}
	duration, refused := api.Duration("fault.duration", f.GetDuration(), faultTime, overlay.FaultForMax)
	if refused != nil {
		return nil, refused
	}
	for _, name := range peers {
		if err := a.mesh.Fault(overlay.Fault{
			Peer: name, Kind: overlay.FaultKind(f.GetKind()), Value: f.GetValue(), Direction: overlay.FaultDirection(f.GetDirection()), For: duration,
		}); err != nil {
			return nil, api.Errorf(api.BadRequest, "%v", err)
		}
	}
	return &starlingv1.SetFaultResponse{}, nil
}

// peers returns the names of the peers that the field Fault.peer selects.
func (a *admin) peers(text string) ([]string, *api.Error) {
	var names []string
	for one := range strings.SplitSeq(text, ",") {
		before, roster := len(names), a.mesh.Roster()
		if one == "*" {
			names = append(names, one)
		}
		zone, isZone := strings.CutPrefix(one, "zone=")
		for _, m := range roster.Members {
			if m.Entry.ID != roster.Self && (isZone && m.Entry.Zone == zone || matches(m, one)) {
				names = append(names, m.Entry.Name)
			}
		}
		if len(names) == before {
			return nil, api.Errorf(api.NodeUnknown, "no other member has the name, ID, address or zone %q; run `starling members` to list them", one)
		}
	}
	slices.Sort(names) // a member that has restarted can be in the list twice
	return slices.Compact(names), nil
}

// ClearFaults ends faults early.
func (a *admin) ClearFaults(_ context.Context, r *starlingv1.ClearFaultsRequest) (*starlingv1.ClearFaultsResponse, error) {
	peers, ended := []string{""}, 0
	if r.GetPeer() != "" {
		var refused *api.Error
		if peers, refused = a.peers(r.GetPeer()); refused != nil {
			return nil, refused
		}
	}
	for _, name := range peers {
		ended += a.mesh.ClearFaults(name)
	}
	return &starlingv1.ClearFaultsResponse{Cleared: uint32(ended)}, nil
}

// ListFaults returns the active faults.
func (a *admin) ListFaults(context.Context, *starlingv1.ListFaultsRequest) (*starlingv1.ListFaultsResponse, error) {
	out := &starlingv1.ListFaultsResponse{Allowed: a.cfg.Faults.Allowed}
	for _, f := range a.mesh.Faults() {
		out.Faults = append(out.Faults, &starlingv1.Fault{
			Peer: f.Peer, Kind: string(f.Kind), Value: f.Value, Direction: string(f.Direction), Duration: f.For.Round(time.Millisecond).String(),
		})
	}
	return out, nil
}

// OpenPage opens the page for browsers.
func (a *admin) OpenPage(ctx context.Context, r *starlingv1.OpenPageRequest) (*starlingv1.OpenPageResponse, error) {
	keep, refused := api.Duration("keep", r.GetKeep(), pageKeep, pageKeepMax)
	if refused != nil {
		return nil, refused
	}
	url, err := a.page.Open(ctx, keep)
	return &starlingv1.OpenPageResponse{Url: url}, err
}

// Dump returns the internal state.
func (a *admin) Dump(context.Context, *starlingv1.DumpRequest) (*starlingv1.DumpResponse, error) {
	text, err := json.MarshalIndent(a.state(), "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode the dump: %w", err)
	}
	return &starlingv1.DumpResponse{Text: string(text)}, nil
}

func (n *Node) state() any {
	return map[string]any{
		"version": n.version, "overlay": n.mesh.Stats(), "status": n.calls.Status(),
		"counters": n.calls.Counters(), "gauges": n.calls.Gauges(), "discovery": n.finder.Snapshot(),
	}
}
