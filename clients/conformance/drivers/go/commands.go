package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// do carries out one command.
func (d *driver) do(ctx context.Context, c *command) (object, error) {
	switch c.Do {
	case "handle", "subscribe":
		if d.client != nil {
			return nil, d.serve(ctx, c)
		}
		d.served = append(d.served, c)
		return nil, nil
	case "unsubscribe":
		d.mu.Lock()
		defer d.mu.Unlock()
		d.subscriptions[c.Topic]()
		return nil, nil
	case "cancel":
		d.mu.Lock()
		defer d.mu.Unlock()
		d.open[c.Call]()
		return nil, nil
	case "start":
		return d.start(ctx, c)
	case "sync":
		return nil, nil
	case "release":
		d.release()
		return nil, nil
	case "close":
		if c.Abrupt {
			return nil, d.client.Close()
		}
		return nil, d.close(ctx)
	case "members", "watch", "owner", "wait_for_peers", "status":
		return d.membership(ctx, c)
	case "hold", "put", "add", "delete", "entries", "conflicts", "mirror", "lead":
		return d.state(ctx, c)
	case "cache", "commit", "get", "invalidate", "clear":
		return d.useCache(ctx, c)
	case "flush":
		return nil, d.flush(ctx, c)
	default:
		for range c.Times - 1 {
			if _, err := d.call(ctx, c); err != nil {
				return nil, err
			}
		}
		return d.call(ctx, c)
	}
}

func (d *driver) flush(ctx context.Context, c *command) error {
	if c.Timeout == 0 {
		return d.client.Flush(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(c.Timeout*float64(time.Second)))
	defer cancel()
	return d.client.Flush(ctx)
}

func (d *driver) call(ctx context.Context, c *command) (object, error) {
	payload := c.Value.payload()
	switch c.Do {
	case "call":
		v, err := d.client.Call(ctx, c.Node, c.Method, payload, c.options()...)
		if err != nil {
			return nil, err
		}
		return result(*v), nil
	case "cast":
		return nil, d.client.Cast(ctx, c.Node, c.Method, payload, c.options()...)
	case "multicall":
		return results(d.client.Multicall(ctx, c.Method, payload, c.options()...))
	case "total":
		replies, _, err := client.MulticallJSON[int](ctx, d.client, c.Method, nil, c.options()...)
		sum := 0
		for _, reply := range replies {
			sum += reply.Value
		}
		return object{"sum": sum}, err
	case "multicall_stream":
		found := []object{}
		for v, err := range d.client.MulticallStream(ctx, c.Method, payload, c.options()...) {
			if err != nil {
				return nil, err
			}
			one := result(v)
			found = append(found, one)
			seen := result(v)
			seen["saw"] = "result"
			d.show(seen)
		}
		return object{"results": found}, nil
	case "abcast":
		return results(d.client.Abcast(ctx, c.Method, payload, c.options()...))
	case "publish":
		return results(d.client.Publish(ctx, c.Topic, payload, c.options()...))
	default:
		return nil, fmt.Errorf("unknown command %s", c.Do)
	}
}

func (d *driver) membership(ctx context.Context, c *command) (object, error) {
	switch c.Do {
	case "members":
		found, err := d.client.Members(ctx, c.options()...)
		members := []object{}
		for _, m := range found {
			members = append(members, object{
				"name": m.Name, "status": m.Status, "methods": m.Handlers, "groups": m.Groups, "tags": m.Tags, "self": m.Self,
				"draining": m.Draining,
			})
		}
		return object{"members": members}, err
	case "watch":
		go d.watch(context.WithoutCancel(ctx))
		return nil, nil
	case "owner":
		owner, err := d.client.Owner(ctx, c.Key, append(c.options(), client.Serving(c.Method))...)
		if err != nil {
			return nil, err
		}
		return object{"node": owner.Name}, nil
	case "wait_for_peers":
		peers, err := d.client.AwaitPeers(ctx, c.Count, c.options()...)
		if err != nil {
			return nil, err
		}
		return object{"satisfied": peers.Satisfied}, nil
	default:
		status, err := d.client.Status(ctx)
		return object{"node": status.GetSelf().GetName(), "alive": status.GetAlive(), "majority": status.GetMajority()}, err
	}
}

func (c *command) options() []client.CallOption {
	options := []client.CallOption{
		client.InGroup(c.Group), client.InZone(c.Zone), client.Serving(c.Serving), client.Sample(c.Sample),
		client.Expect(c.Expect), client.Require(c.Require),
		client.MinReplies(c.MinReplies), client.Timeout(time.Duration(c.Timeout * float64(time.Second))),
	}
	if c.Nodes != nil {
		options = append(options, client.To(c.Nodes...))
	}
	for key, value := range c.Tags {
		options = append(options, client.Tagged(key, value))
	}
	for key, value := range c.Metadata {
		options = append(options, client.Metadata(key, value))
	}
	add := func(wanted bool, option func() client.CallOption) {
		if wanted {
			options = append(options, option())
		}
	}
	add(c.ExcludeSelf, client.ExceptSelf)
	add(c.NoWait, client.NoWait)
	add(c.IncludeGone, client.IncludeGone)
	add(c.Applications == "all", client.AllApplications)
	add(c.Applications == "one", client.OneApplication)
	add(c.Retry == "if_not_executed", client.RetryIfNotExecuted)
	add(c.Confirm == "node", client.ConfirmNode)
	add(c.Confirm == "handler", client.ConfirmHandler)
	if c.Key != "" {
		options = append(options, client.OwnerOf(c.Key))
	}
	return options
}

// value is a value of the driver protocol.
type value struct {
	Text *string
	JSON json.RawMessage
	Data []byte
	Size int
}

func (v *value) payload() client.Payload {
	switch {
	case v == nil:
		return client.Payload{}
	case v.Text != nil:
		return client.Text(*v.Text)
	case v.JSON != nil:
		return client.Payload{Data: v.JSON, ContentType: "application/json"}
	case v.Size > 0:
		return client.Bytes(make([]byte, v.Size))
	default:
		return client.Bytes(v.Data)
	}
}

func fromPayload(p client.Payload) any {
	switch {
	case strings.HasPrefix(p.ContentType, "text/"):
		return object{"text": p.String()}
	case p.ContentType == "application/json":
		return object{"json": json.RawMessage(p.Data)}
	case len(p.Data) == 0:
		return nil
	case len(p.Data) > 1000:
		return object{"size": len(p.Data)}
	default:
		return object{"data": p.Data}
	}
}

func checked(err error) string {
	if err == nil {
		return "passed"
	}
	return err.Error()
}

func result(v client.NodeVerdict) object {
	r := object{"node": v.Name, "verdict": v.Verdict, "executed": v.Executed, "stage": v.Stage}
	r["node_id"] = v.NodeID
	r["applications_not_asked"] = v.ApplicationsNotAsked
	r["has_pid"] = v.PID > 0
	r["check"] = checked(v.Check())
	if v.Err != nil {
		r["error"] = object{"code": v.Err.Code, "message": v.Err.Message}
	}
	if v.Verdict == client.Replied {
		r["value"] = fromPayload(v.Payload)
	}
	return r
}

func results(r *client.Results, err error) (object, error) {
	if err != nil {
		return nil, err
	}
	all := func(verdicts []client.NodeVerdict) []object {
		list := []object{}
		for _, v := range verdicts {
			list = append(list, result(v))
		}
		return list
	}
	return object{
		"results": all(r.Verdicts), "extra": all(r.Extra), "outcome": r.Outcome,
		"left_out": r.LeftOut, "left_out_count": r.LeftOutCount, "check": checked(r.Err()),
	}, nil
}
