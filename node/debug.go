package node

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	debugTime    = 15 * time.Second
	debugTimeMax = 2 * time.Minute
	profileMax   = time.Minute
)

// Debug returns the files for `starling debug`.
func (a *admin) Debug(ctx context.Context, r *starlingv1.DebugRequest) (*starlingv1.DebugResponse, error) {
	timeout, refused := api.Duration("timeout", r.GetTimeout(), debugTime, debugTimeMax)
	if refused != nil {
		return nil, refused
	}
	cpu, refused := api.Duration("cpu", r.GetCpu(), 0, profileMax)
	if refused != nil {
		return nil, refused
	}
	return &starlingv1.DebugResponse{Files: collect(ctx, timeout, append(a.debugFiles(), profiles(cpu)...))}, nil
}

func (a *admin) debugFiles() []debugSource {
	return []debugSource{
		{Name: "status.json", Description: "status of the node, results of its checks, applications and counters", Read: asJSON(func(ctx context.Context) (any, error) {
			return a.calls.GetStatus(ctx, &starlingv1.GetStatusRequest{})
		})},
		{Name: "members.json", Description: "all members, also those that have left, with the reason for their status", Read: asJSON(func(ctx context.Context) (any, error) {
			members, err := a.members(ctx, math.MaxInt, func(*protocol.Member) bool { return true })
			return &starlingv1.EvidenceResponse{Members: members}, err
		})},
		{Name: "events.txt", Description: "last change of each member, the newest at the end", Read: a.lastChanges},
		{Name: "faults.json", Description: "faults that `starling fault` injected and that are active", Read: asJSON(func(ctx context.Context) (any, error) {
			return a.ListFaults(ctx, nil)
		})},
		{Name: "state.json", Description: "discovery sources with their addresses, connections and queues", Read: asJSON(func(context.Context) (any, error) {
			return a.state(), nil
		})},
		{Name: "metrics.txt", Description: "all metrics, as Prometheus reads them", Read: func(ctx context.Context) ([]byte, error) {
			r, err := http.NewRequestWithContext(ctx, http.MethodGet, "/metrics", nil)
			if err != nil {
				return nil, err
			}
			page := &response{header: http.Header{}}
			promhttp.HandlerFor(newRegistry(a.Node), promhttp.HandlerOpts{}).ServeHTTP(page, r)
			return page.body.Bytes(), nil
		}},
		{Name: "log.txt", Description: "last log lines", Read: func(context.Context) ([]byte, error) { return a.log.Recent.Lines(), nil }},
		{Name: "config.yaml", Description: "configuration with all defaults, without secrets", Read: func(context.Context) ([]byte, error) {
			cfg := *a.inForce.Load()
			cfg.Log.Level = strings.ToLower(a.log.level.Level().String()) // the admin API can change it too
			return []byte(cfg.Redacted()), nil
		}},
	}
}

// lastChanges returns one line for each member.
func (a *admin) lastChanges(context.Context) ([]byte, error) {
	var lines []string
	for _, m := range a.mesh.Roster().Members {
		lines = append(lines, fmt.Sprintf("%s %s (%s) %s %s", m.Since.UTC().Format("2006-01-02T15:04:05.000Z"), m.Entry.Name, m.Entry.ID.Short(), m.Status, m.Why))
	}
	slices.Sort(lines)
	return []byte(strings.Join(lines, "\n") + "\n"), nil
}
