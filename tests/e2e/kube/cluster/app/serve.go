package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/e2e/kube/cluster/report"
)

// Methods of the application: one for multicalls, one for abcasts, and one that takes as long as its payload specifies.
const (
	work  = "shop.work"
	heard = "shop.heard"
	slow  = "shop.slow"
)

const (
	workTakes = 20 * time.Millisecond
	seenEvery = 500 * time.Millisecond

	// farewell is the maximum time to finish the running requests.
	farewell = 10 * time.Second
)

// An app is the application, with its connection to the sidecar.
type app struct {
	sidecar *client.Client
}

func dial(ctx context.Context) (*app, error) {
	c, err := client.Dial(ctx, client.Options{Application: "shop", Wait: true})
	return &app{sidecar: c}, err
}

func serve(ctx context.Context) error {
	a, err := dial(ctx)
	if err != nil {
		return err
	}
	return errors.Join(a.serve(ctx, func(context.Context) {}), a.sidecar.Close())
}

// serve handles requests until ctx ends, and runs other at the same time. Then it finishes the running requests.
func (a *app) serve(ctx context.Context, other func(context.Context)) error {
	methods := []string{work, heard, slow}
	for _, m := range methods {
		if err := a.sidecar.Handle(ctx, m, a.handle); err != nil {
			return err
		}
	}
	go a.look(ctx) // runs until ctx ends
	other(ctx)
	<-ctx.Done()

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), farewell)
	defer cancel()
	if err := a.sidecar.Drain(ctx); err != nil {
		return err
	}
	me := a.sidecar.Node()
	a.ask(ctx, "farewell", "farewell of "+me.ID) // the sidecar must still work, because it ends after its application
	return tell(ctx, report.SeenPath, report.Seen{Node: me.ID, Name: me.Name, Gone: true})
}

// handle reports its run to the tests before it returns the response.
func (a *app) handle(ctx context.Context, r *client.Request) (client.Payload, error) {
	me := a.sidecar.Node()
	if err := tell(ctx, report.RanPath, report.Ran{Call: r.Payload.String(), Node: me.ID, Name: me.Name}); err != nil {
		return client.Payload{}, err
	}
	takes := workTakes
	if r.Method == slow {
		var err error
		if takes, err = time.ParseDuration(r.Payload.String()); err != nil {
			return client.Payload{}, err
		}
	}
	<-time.After(takes)
	return client.Text(me.Name), nil
}

// look reports the members and links that this node sees, at regular intervals.
func (a *app) look(ctx context.Context) {
	ticks := time.NewTicker(seenEvery)
	defer ticks.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks.C:
		}
		members, err := a.sidecar.Members(ctx)
		if err != nil {
			continue // the sidecar is stopping or restarting
		}
		me := a.sidecar.Node()
		s := report.Seen{Node: me.ID, Name: me.Name}
		for _, m := range members {
			if m.Status == "alive" {
				s.Alive = append(s.Alive, m.NodeID)
			}
			if m.Linked {
				s.Linked = append(s.Linked, m.NodeID)
			}
		}
		if err := tell(ctx, report.SeenPath, s); err != nil && ctx.Err() == nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
}

// This function sends a report to the tests. Without the address of the tests, it does nothing.
func tell(ctx context.Context, path string, what any) (err error) {
	url := os.Getenv("REPORT_URL")
	if url == "" {
		return nil
	}
	body, err := json.Marshal(what)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(url, "/")+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("report to the tests: %w", err)
	}
	defer func() { err = errors.Join(err, res.Body.Close()) }()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("report to the tests: %s", res.Status)
	}
	return nil
}
