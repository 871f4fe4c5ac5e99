package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	demoNodes   = 5
	demoTimeout = 60 * time.Second // for the whole demo, which normally takes a quarter of it
	demoBudget  = 2 * time.Second  // timeout of a multicall, after which a node that hangs has a result
)

// Demo returns the command `starling demo`. It shows the main features with real processes in less than half a minute. newKey
// creates a pre-shared key.
func Demo(newKey func() string) *cobra.Command {
	var showsAll bool
	c := &cobra.Command{
		Use:   "demo",
		Short: "Demonstrate multicall and abcast on five nodes, with one node killed and one paused",
		Long: `Starts a cluster of five nodes on this machine, each with a sidecar and an example application, and calls
all of them. It then kills one sidecar (SIGKILL), pauses another (SIGSTOP) and calls all nodes again, to
show the result for each node. It resumes the paused node, and sends an abcast without and with a
confirmation. It restarts the killed node and calls all nodes once more.

With --all, it goes on to call a plain HTTP endpoint of each node in batches, and stops at the first error.
Discovery then lists a sixth instance that has no sidecar, and a call reports it as missing. Finally a
node misses a purge, and gets it when it is back.

The demonstration takes less than a minute. It removes its processes and files when it ends.`,
		Args: term.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(c.Context(), demoTimeout)
			defer cancel()
			site, err := startDemoSite(ctx)
			if err != nil {
				return err
			}
			d := &demo{w: c.OutOrStdout(), began: time.Now()}
			change := func(name string, s *localcluster.Settings) {
				site.addRoute(name, s)
				d.addList(s)
			}
			d.Cluster, err = localcluster.New(localcluster.Options{Nodes: demoNodes, Key: newKey(), Change: change})
			if err != nil {
				return errors.Join(err, site.close())
			}
			return errors.Join(d.run(ctx, site, showsAll), d.Close(), site.close())
		},
	}
	c.Flags().BoolVar(&showsAll, "all", false, "also show HTTP endpoints, a missing instance and a missed purge")
	return c
}

type demo struct {
	*localcluster.Cluster
	w     io.Writer
	began time.Time
}

// This method prints a line with the time since the start.
func (d *demo) say(format string, args ...any) {
	fmt.Fprintf(d.w, "\n%5.1f s  %s\n", time.Since(d.began).Seconds(), fmt.Sprintf(format, args...))
}

func (d *demo) run(ctx context.Context, site *demoSite, showsAll bool) error {
	nodes := d.Nodes()
	caller, killed, paused := nodes[0], nodes[3], nodes[4]

	d.say("starting %d nodes, each with a sidecar and an example application", len(nodes))
	if err := d.writeList(nil); err != nil {
		return err
	}
	if err := d.Start(ctx); err != nil {
		return err
	}
	if err := d.AwaitAll(ctx, len(nodes)); err != nil {
		return err
	}
	d.say("the cluster is complete; %s calls %s on every node", caller.Name, localcluster.EchoMethod)
	if err := d.multicall(ctx, caller, nil); err != nil {
		return err
	}

	killed.Kill()
	paused.Pause()
	d.say("%s was killed (SIGKILL) and %s is paused (SIGSTOP); %s immediately calls every node again", killed.Name, paused.Name, caller.Name)
	if err := d.multicall(ctx, caller, []*localcluster.Node{killed, paused}); err != nil {
		return err
	}
	d.say("EXECUTED is maybe if a request was sent and no reply arrived: the caller cannot know whether the handler ran")

	paused.Resume()
	d.say("resuming %s", paused.Name)
	if err := d.AwaitAll(ctx, len(nodes)-1, killed); err != nil {
		return err
	}
	if err := d.abcast(ctx, caller, killed); err != nil {
		return err
	}

	d.say("restarting %s", killed.Name)
	if err := d.Restart(ctx, killed); err != nil {
		return err
	}
	if err := d.AwaitAll(ctx, len(nodes)); err != nil {
		return err
	}
	d.say("the cluster is complete again; %s calls every node", caller.Name)
	if err := d.multicall(ctx, caller, nil); err != nil {
		return err
	}
	if !showsAll {
		d.say("`starling demo --all` also shows HTTP endpoints, a missing instance and a missed purge")
	} else if err := d.extras(ctx, site, caller, nodes[1]); err != nil {
		return err
	}
	d.say("done: each call returned one result for each node; next, follow the tutorial in docs/getting-started.md")
	return nil
}

// extras shows the features that build on calls.
func (d *demo) extras(ctx context.Context, site *demoSite, caller, other *localcluster.Node) error {
	if err := d.forwarded(ctx, caller); err != nil {
		return err
	}
	if err := d.missing(ctx, caller); err != nil {
		return err
	}
	return d.recovered(ctx, site, caller, other)
}

// multicall calls all nodes, prints the results and checks them.
func (d *demo) multicall(ctx context.Context, caller *localcluster.Node, silent []*localcluster.Node) error {
	timeout := demoTimeout // all nodes reply, however slow the machine is
	if len(silent) > 0 {
		timeout = demoBudget
	}
	results, err := echo(ctx, caller, "hello", timeout)
	if err != nil {
		return err
	}
	fmt.Fprintln(d.w)
	PrintTable(d.w, results)
	return judge(results.GetVerdicts(), "replied", d.Nodes(), silent)
}

// abcast sends a message to all nodes twice, to show that only a confirmation reveals the node that is down.
func (d *demo) abcast(ctx context.Context, sender, killed *localcluster.Node) error {
	sidecar := Connect(sender.Socket())
	r := &starlingv1.AbcastRequest{Method: localcluster.EchoMethod, Timeout: demoTimeout.String()}
	if _, err := sidecar.Abcast(ctx, r); err != nil {
		return err
	}
	d.say("%s sent an abcast, a one-way message to every node; it did not wait, and got no results", sender.Name)
	d.say("results for each node need a confirmation; %s sends the abcast with --confirm handler", sender.Name)
	r.Confirm = "handler"
	results, err := sidecar.Abcast(ctx, r)
	if err != nil {
		return err
	}
	fmt.Fprintln(d.w)
	PrintTable(d.w, results)
	return judge(results.GetVerdicts(), "delivered", d.Nodes(), []*localcluster.Node{killed})
}

// echo calls the echo method of all nodes through one node.
func echo(ctx context.Context, b *localcluster.Node, text string, timeout time.Duration) (*starlingv1.MulticallResponse, error) {
	return Connect(b.Socket()).Multicall(ctx, &starlingv1.MulticallRequest{
		Method: localcluster.EchoMethod, Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Text{Text: text}}, Timeout: timeout.String(),
	})
}

// silences are the correct verdicts for a node that was killed or paused a moment ago.
var silences = []string{"down", "lost", "timed_out", "unreachable"}

// judge returns an error unless there is exactly one verdict for each node: one of silences for the silent nodes,
// and success for the others.
func judge(results []*starlingv1.NodeVerdict, success string, nodes, silent []*localcluster.Node) error {
	var wrong []error
	for _, b := range nodes {
		var got []string
		for _, v := range results {
			if v.GetName() == b.Name {
				got = append(got, v.GetVerdict())
			}
		}
		want := []string{success}
		if slices.Contains(silent, b) {
			want = silences
		}
		if len(got) != 1 || !slices.Contains(want, got[0]) {
			wrong = append(wrong, fmt.Errorf("%s: unexpected verdicts %v, expected one of %v", b.Name, got, want))
		}
	}
	if len(results) != len(nodes) {
		wrong = append(wrong, fmt.Errorf("%d results for %d nodes", len(results), len(nodes)))
	}
	return errors.Join(wrong...)
}
