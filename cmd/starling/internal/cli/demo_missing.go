package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/base/atomicfile"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// listFile stands for a source that knows all instances, such as Kubernetes.
func (d *demo) listFile() string {
	return filepath.Join(filepath.Dir(d.Nodes()[0].Socket()), "instances")
}

// addList adds that source to the configuration of a node.
func (d *demo) addList(s *localcluster.Settings) {
	source := fmt.Sprintf("{kind: file, name: instances, path: %q, format: list, refresh: 100ms}", d.listFile())
	s.Sources = strings.TrimSuffix(s.Sources, "]") + ", " + source + "]"
}

func (d *demo) writeList(addresses []string) error {
	return atomicfile.Replace(d.listFile(), func(w io.Writer) error {
		_, err := fmt.Fprintln(w, "# all instances\n"+strings.Join(addresses, "\n"))
		return err
	})
}

// missing lists one more instance than there are nodes, calls all of them, prints the results and checks them.
func (d *demo) missing(ctx context.Context, caller *localcluster.Node) error {
	d.say("discovery now lists a sixth instance, which has no sidecar; %s calls every instance", caller.Name)
	unused, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("find an unused port: %w", err)
	}
	_ = unused.Close() // it has accepted nothing
	missing := unused.Addr().String()
	addresses := []string{missing}
	for _, n := range d.Nodes() {
		addresses = append(addresses, n.Address())
	}
	if err := d.writeList(addresses); err != nil {
		return err
	}
	ticks := time.Tick(applicationsInterval)
	for isListed := false; !isListed; <-ticks {
		members, err := Connect(caller.Socket()).ListMembers(ctx, &starlingv1.ListMembersRequest{})
		if err != nil {
			return err
		}
		isListed = len(members.GetMissing()) > 0
	}
	results, err := echo(ctx, caller, "hello", demoBudget)
	if err != nil {
		return err
	}
	fmt.Fprintln(d.w)
	PrintTable(d.w, results)
	first := results.GetVerdicts()[0]
	if first.GetName() != missing || first.GetExecuted() != "no" || results.GetSummary().GetOutcome() == api.OutcomeAll {
		return fmt.Errorf("%s is not reported as missing", missing)
	}
	return nil
}
