// Command http is the conformance driver for programs that use HTTP with JSON, without a client library. It uses only the standard
// library, and shows how such a program serves methods with Poll and Respond.
package main

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"sync"
	"time"
)

// object is a JSON object.
type object = map[string]any

type driver struct {
	api    *api
	server *server
	state  *state
	output sync.Mutex

	mu   sync.Mutex // guards open
	open map[float64]context.CancelFunc
}

func main() {
	d := &driver{api: newAPI(os.Getenv("STARLING_SOCKET")), open: map[float64]context.CancelFunc{}}
	d.server = &server{
		api: d.api, show: d.show, methods: object{}, topics: object{}, groups: object{}, recoveries: object{},
	}
	d.state = &state{api: d.api, show: d.show, entries: map[string]object{}}
	go d.state.keepEntries(context.Background())
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		var command object
		if err := json.Unmarshal(in.Bytes(), &command); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		ctx, cancel := context.WithCancel(context.Background())
		id, _ := command["id"].(float64)
		d.mu.Lock()
		d.open[id] = cancel
		d.mu.Unlock()
		go func() {
			defer cancel()
			response, err := d.do(ctx, command)
			if response == nil {
				response = object{}
			}
			if err != nil {
				response["failure"] = failure(ctx, err)
			}
			response["id"] = id
			d.show(response)
		}()
	}
	d.server.release(context.Background())
}

func (d *driver) show(message object) {
	line, err := json.Marshal(message)
	if err != nil {
		panic(err)
	}
	d.output.Lock()
	defer d.output.Unlock()
	fmt.Println(string(line))
}

// failure describes the error of a command.
func failure(ctx context.Context, err error) object {
	var rejected *apiError
	switch {
	case ctx.Err() != nil:
		return object{"code": "CANCELED"}
	case errors.As(err, &rejected):
		return object{"code": rejected.code, "message": rejected.message, "executed": "no"}
	case errors.Is(err, errNoSidecar):
		return object{"code": "NO_SIDECAR", "message": err.Error(), "executed": "no"}
	default:
		return object{"code": "CONNECTION_LOST", "message": err.Error(), "executed": "maybe"}
	}
}

// do carries out one command.
func (d *driver) do(ctx context.Context, c object) (object, error) {
	text := func(name string) string { value, _ := c[name].(string); return value }
	switch text("do") {
	case "sync":
		return nil, nil
	case "handle":
		d.server.methods[text("method")] = c
		switch text("applications") {
		case "all":
			d.server.declared = append(d.server.declared, text("method"))
		case "one":
			d.server.jobs = append(d.server.jobs, text("method"))
		}
		if recovery := text("recover"); recovery != "" {
			d.server.recoveries[text("method")] = recovery
		}
		if group := text("group"); group != "" {
			d.server.groups[group] = true
		}
		return nil, nil
	case "subscribe":
		d.server.topics[text("topic")] = true
		return nil, nil
	case "unsubscribe":
		return nil, d.server.unsubscribe(ctx, text("topic"))
	case "start":
		d.server.tags = c["tags"]
		return d.server.start(ctx)
	case "cancel":
		id, _ := c["call"].(float64)
		d.mu.Lock()
		d.open[id]()
		d.mu.Unlock()
		return nil, nil
	case "call":
		response, err := d.api.post(ctx, "RpcService/Call", target(c))
		if err != nil {
			return nil, err
		}
		return result(response["verdict"]), nil
	case "cast":
		_, err := d.api.post(ctx, "RpcService/Cast", target(c))
		return nil, err
	case "multicall":
		return results(d.api.post(ctx, "RpcService/Multicall", selected(c, "targets")))
	case "abcast", "publish":
		return results(d.api.post(ctx, "RpcService/Abcast", selected(c, "targets")))
	case "members":
		return members(d.api.post(ctx, "MembershipService/ListMembers", selected(c, "select")))
	case "owner":
		response, err := d.api.post(ctx, "MembershipService/GetOwner", object{"key": object{"key": c["key"], "group": text("group")}, "method": text("method")})
		if err != nil {
			return nil, err
		}
		return object{"node": field(response, "member", "name")}, nil
	case "wait_for_peers":
		return d.api.post(ctx, "MembershipService/AwaitPeers", selected(c, "select"))
	case "status":
		response, err := d.api.post(ctx, "MembershipService/GetStatus", object{})
		if err != nil {
			return nil, err
		}
		response["node"] = field(response, "self", "name")
		return response, nil
	case "hold", "put", "add", "delete", "entries", "conflicts", "mirror":
		return d.state.do(ctx, text("do"), c)
	default:
		return nil, fmt.Errorf("unknown command %s", text("do"))
	}
}

// common returns the fields that all requests have in the same form.
func common(c object) object {
	request := object{}
	names := []string{"method", "topic", "metadata", "min_replies", "expect", "confirm", "count", "include_gone"}
	for _, name := range names {
		if value, ok := c[name]; ok {
			request[name] = value
		}
	}
	if value, ok := c["value"]; ok {
		request["payload"] = payload(value)
	}
	if seconds, ok := c["timeout"].(float64); ok {
		request["timeout"] = time.Duration(seconds * float64(time.Second)).String()
	}
	return request
}

// target returns a request to one node.
func target(c object) object {
	request := common(c)
	if key, ok := c["key"]; ok {
		group, _ := c["group"].(string)
		request["key"] = object{"key": key, "group": group}
	} else {
		request["node"] = c["node"]
	}
	return request
}

// selected returns a request to several nodes. name is the field with the selector.
func selected(c object, name string) object {
	selector := object{}
	for option, field := range map[string]string{
		"nodes": "nodes", "group": "group", "zone": "zone", "tags": "tags", "serving": "handler", "sample": "sample", "exclude_self": "exclude_self",
		"applications": "applications",
	} {
		if value, ok := c[option]; ok {
			selector[field] = value
		}
	}
	request := common(c)
	request[name] = selector
	return request
}

func result(verdict any) object {
	v, _ := verdict.(object)
	r := object{"node": v["name"], "verdict": v["verdict"], "executed": v["executed"], "stage": v["stage"], "error": v["error"]}
	r["applications_not_asked"] = v["applications_not_asked"]
	if v["verdict"] == "replied" {
		r["value"] = value(v["payload"])
	}
	return r
}

func results(response object, err error) (object, error) {
	if err != nil {
		return nil, err
	}
	out := object{"results": []any{}, "extra": []any{}}
	for _, name := range []string{"outcome", "left_out", "left_out_count"} {
		out[name] = field(response, "summary", name)
	}
	for from, to := range map[string]string{"verdicts": "results", "extra": "extra"} {
		list, _ := response[from].([]any)
		converted := []any{}
		for _, verdict := range list {
			converted = append(converted, result(verdict))
		}
		out[to] = converted
	}
	return out, nil
}

func members(response object, err error) (object, error) {
	if err != nil {
		return nil, err
	}
	list, _ := response["members"].([]any)
	for _, m := range list {
		member, _ := m.(object)
		member["methods"] = member["handlers"]
	}
	return response, nil
}

// payload returns the API's form of a value of the driver protocol. They differ only in `size`.
func payload(value any) object {
	v, _ := value.(object)
	if size, ok := v["size"].(float64); ok {
		return object{"data": base64.StdEncoding.EncodeToString(make([]byte, int(size)))}
	}
	return v
}

// value is the opposite of payload.
func value(payload any) any {
	p, _ := payload.(object)
	p = maps.Clone(p)
	delete(p, "content_type")
	if data, ok := p["data"].(string); ok {
		if decoded, err := base64.StdEncoding.DecodeString(data); err == nil && len(decoded) > 1000 {
			return object{"size": len(decoded)}
		}
	}
	if len(p) == 0 || p["data"] == "" {
		return nil
	}
	return p
}

func field(o object, names ...string) any {
	var value any = o
	for _, name := range names {
		inner, _ := value.(object)
		value = inner[name]
	}
	return value
}
