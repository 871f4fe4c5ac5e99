package main

import (
	"context"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// state carries out the commands for entries and roles.
func (d *driver) state(ctx context.Context, c *command) (object, error) {
	bucket := d.client.Bucket(c.Bucket)
	switch c.Do {
	case "hold":
		value := c.Value.payload()
		defer clear(value.Data) // the library must have taken it
		if c.isOptional() {
			return nil, bucket.OptionalHold(ctx, c.Key, value)
		}
		return nil, bucket.Hold(ctx, c.Key, value)
	case "put":
		return nil, put(ctx, bucket, c)
	case "add":
		sum, err := bucket.Add(ctx, c.Key, c.Number, c.keep()...)
		return object{"sum": sum}, err
	case "delete":
		return nil, bucket.Delete(ctx, c.Key)
	case "entries":
		list, err := bucket.Entries(ctx, client.Prefix(c.Prefix))
		return object{"entries": entries(list)}, err
	case "conflicts":
		report, err := d.client.Conflicts(ctx, c.Bucket)
		list := []object{}
		for _, conflict := range report.GetConflicts() {
			values := []object{}
			for _, v := range conflict.GetValues() {
				p := client.Payload{Data: v.GetValue().GetData(), ContentType: v.GetValue().GetContentType()}
				values = append(values, object{"node": v.GetNode(), "value": fromPayload(p)})
			}
			list = append(list, object{"key": conflict.GetKey(), "both_sides": conflict.GetBothSides(), "entries": values})
		}
		return object{"conflicts": list}, err
	case "mirror":
		mirror, err := newMirror(context.WithoutCancel(ctx), bucket, c)
		if err != nil {
			return nil, err
		}
		go func() {
			for key := range mirror.Changes(context.WithoutCancel(ctx)) {
				d.show(object{"saw": "entries", "bucket": c.Bucket, "key": key, "entries": entries(mirror.Get(key)), "lost": entries(mirror.Lost(key))})
			}
		}()
		return object{"incomplete": mirror.Incomplete() != ""}, nil
	default: // lead
		if d.byCommand {
			return nil, d.leadByCommand(c)
		}
		return nil, d.client.Lead(ctx, c.Role, func(ctx context.Context) error {
			d.show(object{"saw": "leading", "role": c.Role})
			<-ctx.Done()
			d.show(object{"saw": "role lost", "role": c.Role})
			d.awaitGate(c)
			if c.Error != nil {
				return c.Error
			}
			return ctx.Err()
		})
	}
}

func newMirror(ctx context.Context, bucket *client.Bucket, c *command) (*client.Mirror, error) {
	if c.isOptional() {
		return bucket.OptionalMirror(ctx), nil
	}
	return bucket.Mirror(ctx)
}

func put(ctx context.Context, bucket *client.Bucket, c *command) error {
	options := c.keep()
	if c.Policy == "siblings" {
		read := client.Entry{}
		if c.Merge {
			list, err := bucket.Entries(ctx)
			if err != nil {
				return err
			}
			read = list[0]
		}
		options = append(options, client.Siblings(read))
	}
	return bucket.Put(ctx, c.Key, c.Value.payload(), options...)
}

func (c *command) keep() []client.CallOption {
	if c.Keep == 0 {
		return nil
	}
	return []client.CallOption{client.Keep(time.Duration(c.Keep * float64(time.Second)))}
}

func entries(list []client.Entry) []object {
	out := []object{}
	for _, e := range list {
		out = append(out, object{"key": e.Key, "node": e.Node, "value": fromPayload(e.Value)})
	}
	return out
}
