package cli

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	demoForwarded = "demo.reload"
	demoBroken    = "node-3" // its endpoint responds with an error
	clearedMax    = 16       // more than the demo causes
)

// demoSite stands for applications without a client library. It has paths for each node.
type demoSite struct {
	address string
	server  http.Server
	running sync.WaitGroup
	cleared chan string // gets the first purges and flushes, such as "PURGE node-1"
}

func startDemoSite(ctx context.Context) (*demoSite, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("open a port for the example HTTP server: %w", err)
	}
	s := &demoSite{address: l.Addr().String(), cleared: make(chan string, clearedMax)}
	s.server.ReadHeaderTimeout = time.Minute
	s.server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch name := strings.TrimPrefix(r.URL.Path, "/"); {
		case r.Method == "PURGE" || r.Method == "BAN":
			select {
			case s.cleared <- r.Method + " " + name:
			default:
			}
			fmt.Fprint(w, "purged")
		case name == demoBroken:
			http.Error(w, "shop.conf, line 3: unknown key", http.StatusInternalServerError)
		default:
			fmt.Fprint(w, "reloaded")
		}
	})
	s.running.Go(func() { _ = s.server.Serve(l) }) // if it fails, the results show that
	return s, nil
}

// addRoute adds the routes to the configuration of a node.
func (s *demoSite) addRoute(name string, c *localcluster.Settings) {
	c.ExtraYAML += fmt.Sprintf(`forward:
  - {method: %[2]s, url: %[1]q}
  - {method: %[3]s, url: %[1]q, verbs: [PURGE], recover: %[4]s, repeat: true}
  - {method: %[4]s, url: %[1]q, verbs: [BAN]}
`, "http://"+s.address+"/"+name, demoForwarded, demoPurge, demoFlush)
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
