package localcluster_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
	"github.com/starlingmesh/starling/rpc/client"
)

// TestARuleForNodesHoldsInAClusterThatForwardsCalls: most nodes have no connection to the caller. The certificates prove their names.
func TestARuleForNodesHoldsInAClusterThatForwardsCalls(t *testing.T) {
	const nodes, denied, unaware = 9, 9, 8
	authority, dir := newAuthority(t), tempDir(t)
	w := clustertest.Start(t, localcluster.Options{Nodes: nodes, NoApps: true, Change: func(name string, s *localcluster.Settings) {
		s.Security = authority.issue(t, dir, name).settings()
		s.ExtraYAML += "tuning: {peers: 3}\n"
		if name != fmt.Sprint("node-", unaware) {
			s.Rules = fmt.Sprintf("[{name: payments.*, deny_nodes: [node-%d]}]", denied)
		}
	}})
	for _, b := range w.Nodes() {
		w.Serve(b, "payments.pay", clustertest.Echo)
	}
	call := func(from int, confirm ...client.CallOption) map[string]client.NodeVerdict {
		r, err := w.Node(from).Client().Multicall(t.Context(), "payments.pay", client.Text("5"), append(confirm, client.Timeout(clustertest.HangTimeout))...)
		if err != nil {
			t.Fatal(err)
		}
		return w.Verdicts(r.Verdicts)
	}
	// If a connection is slow, a neighbor passes the request on, and the target rejects it for that reason. So these calls are repeated.
	w.Await("a node that may call gets all replies", time.Second, func() error {
		for name, v := range call(1) {
			if !v.OK() {
				return fmt.Errorf("%s %s: %s", name, v.Verdict, v.Reason)
			}
		}
		return nil
	})
	w.Await("a node that may not call learns why", time.Second, func() (err error) {
		for name, v := range call(denied) {
			switch {
			case name == fmt.Sprint("node-", unaware):
			case v.Verdict != "rejected" || v.Executed != client.No:
				t.Errorf("a node that may not call: %s %s, executed %s: %s", name, v.Verdict, v.Executed, v.Reason)
			case !strings.Contains(v.Reason, "node node-9 may not call payments.pay, because of api.rules[0]"):
				err = fmt.Errorf("%s: %s", name, v.Reason)
			}
		}
		return err
	})
	replied, forwarded := 0, 0
	for name, v := range call(unaware) {
		switch {
		case v.OK():
			replied++
		case v.Executed == client.No && strings.Contains(v.Reason, "use the same api.rules on all nodes"):
			forwarded++
		default:
			t.Errorf("a call of a node without the rule: %s %s, executed %s: %s", name, v.Verdict, v.Executed, v.Reason)
		}
	}
	if replied == 0 || forwarded == 0 {
		t.Errorf("%d nodes got the call from the caller, and %d from others; the test needs both", replied, forwarded)
	}
	log, err := os.ReadFile(w.Node(1).LogFile())
	if err != nil || !strings.Contains(string(log), `msg="denied by a rule" who="node node-9" action=call name=payments.pay rule=api.rules[0]`) {
		t.Errorf("no line in the audit log: %v", err)
	}
}
