package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/human"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Topics is `starling topics`.
func Topics() *cobra.Command {
	c := &cobra.Command{
		Use:   "topics [PREFIX]",
		Short: "List the topics with their subscribers and rates",
		Long: `Lists the topics of the cluster that have a subscriber or a recent message, the busiest first.

  subscribers   applications that subscribe to the topic
  published/s   messages that applications publish, as a mean of the last 5 to 10 seconds
  received/s    messages that arrive, counted once for each subscriber
  dropped/s     such messages that became a gap, because the subscriber was too slow
  nodes         the nodes of the subscribers`,
		Example: "  starling topics\n  starling topics room. --limit 500\n  starling topics --local -o json",
		Args:    cobra.MaximumNArgs(1),
	}
	r := &starlingv1.ListTopicsRequest{Targets: &starlingv1.Selector{}}
	selectorFlags(c, r.Targets)
	timeoutFlag(c, &r.Timeout)
	c.Flags().Uint32Var(&r.Limit, "limit", 50, "maximum `number` of topics, up to 1000")
	local := c.Flags().Bool("local", false, "select the local node")
	return Ask(c, func(ctx context.Context, sidecar API, args []string) (*starlingv1.ListTopicsResponse, error) {
		warnOfEmptySelectors(c)
		if len(args) > 0 {
			r.Prefix = args[0]
		}
		if *local {
			status, err := sidecar.GetStatus(ctx, &starlingv1.GetStatusRequest{})
			if err != nil {
				return nil, err
			}
			r.Targets.Nodes = append(r.Targets.Nodes, status.GetSelf().GetNodeId())
		}
		return sidecar.ListTopics(ctx, r)
	}, printTopics)
}

func printTopics(w io.Writer, r *starlingv1.ListTopicsResponse) {
	if len(r.GetTopics()) == 0 {
		text := "no topic has a subscriber or a recent message"
		if r.GetIncomplete() != "" {
			text = "the nodes that replied know no topic with a subscriber or a recent message"
		}
		term.Fprintf(w, "%s\n", text)
		return
	}
	t := term.NewTable("topic", "subscribers", "published/s", "received/s", "dropped/s", "nodes")
	for _, topic := range r.GetTopics() {
		const most = 3
		names := topic.GetNodes()
		nodes := strings.Join(names[:min(len(names), most)], ", ")
		if topic.GetNodeCount() > most {
			nodes += fmt.Sprintf(" and %d more", topic.GetNodeCount()-most)
		}
		var subscribers any = topic.GetSubscribers()
		if r.GetIncomplete() != "" {
			subscribers = fmt.Sprintf("%d or more", subscribers)
			nodes = strings.TrimSpace(nodes + " (some nodes are missing)")
		}
		t.Row(topic.GetName(), subscribers, number(topic.GetPublishedPerSecond()), number(topic.GetReceivedPerSecond()),
			failures(topic.GetDroppedPerSecond()), nodes)
	}
	t.Write(w)
	topics, subscriptions := human.Count(len(r.GetTopics()), "topic", "topics"), human.Count(r.GetSubscriptions(), "subscription", "subscriptions")
	if r.GetTruncated() {
		term.Fprintf(w, "\nthe first %s; all have %s: give a prefix or raise --limit to see others\n", topics, subscriptions)
	} else {
		term.Fprintf(w, "\n%s, %s\n", topics, subscriptions)
	}
}
