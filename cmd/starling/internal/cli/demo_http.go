package cli

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/commands/localcluster"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	demoForwarded = "demo.reload"
	demoBroken    = "node-3" // its endpoint responds with an error
)

// demoSite stands for applications without a client library. It has one path for each node.
type demoSite struct {
	address string
	server  http.Server
	running sync.WaitGroup
}

func startDemoSite(ctx context.Context) (*demoSite, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("open a port for the example HTTP server: %w", err)
	}
	s := &demoSite{address: l.Addr().String()}
	s.server.ReadHeaderTimeout = time.Minute
	s.server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/"+demoBroken {
			http.Error(w, "shop.conf, line 3: unknown key", http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, "reloaded")
	})
	s.running.Go(func() { _ = s.server.Serve(l) }) // if it fails, the results show that
	return s, nil
}

// addRoute adds the route to the configuration of a node.
func (s *demoSite) addRoute(name string, c *localcluster.Settings) {
	c.ExtraYAML += fmt.Sprintf("forward: [{method: %s, url: 'http://%s/%s'}]\n", demoForwarded, s.address, name)
}

func (s *demoSite) close() error {
	defer s.running.Wait()
	return s.server.Close()
}

// forwarded makes a rolling call to the endpoints, prints the results and checks them.
func (d *demo) forwarded(ctx context.Context, caller *localcluster.Node) error {
	d.say("%s forwards to a plain HTTP endpoint; %s calls it on two nodes at a time, and stops at the error of %s", demoForwarded, caller.Name, demoBroken)
	results, err := Connect(caller.Socket()).Multicall(ctx, &starlingv1.MulticallRequest{Method: demoForwarded, Rolling: &starlingv1.Rolling{Batch: "2"}})
	if err != nil {
		return err
	}
	fmt.Fprintln(d.w)
	PrintTable(d.w, results)
	var got []string
	for _, v := range results.GetVerdicts() {
		got = append(got, v.GetVerdict())
	}
	if want := []string{"replied", "replied", "app_error", "replied", "not_attempted"}; !slices.Equal(got, want) {
		return fmt.Errorf("unexpected verdicts %v, expected %v", got, want)
	}
	return nil
}
