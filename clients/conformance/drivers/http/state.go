package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"
)

// keep is how long an entry exists after the program has ended. A program without a client library writes its entries again before that.
const keep = 6 * time.Second

// state has the entries of the driver.
type state struct {
	api  *api
	show func(object)

	mu      sync.Mutex // guards the rest, also while an entry is sent
	entries map[string]object
}

func (s *state) do(ctx context.Context, name string, c object) (object, error) {
	id := fmt.Sprint(c["bucket"], "/", c["key"])
	entry := object{"bucket": c["bucket"], "key": c["key"]}
	switch name {
	case "hold", "put":
		s.mu.Lock()
		defer s.mu.Unlock()
		if v, ok := c["value"]; ok {
			entry["value"] = payload(v)
		}
		entry["policy"] = c["policy"]
		if name == "hold" {
			entry["policy"], entry["keep"] = "owned", keep.String()
		}
		if c["keep"] != nil {
			entry["keep"] = fmt.Sprint(c["keep"], "s")
		}
		if c["merge"] == true {
			response, err := s.api.post(ctx, "StateService/ListEntries", object{"bucket": c["bucket"], "key": c["key"]})
			if err != nil {
				return nil, err
			}
			list, _ := response["entries"].([]any)
			entry["context"] = field(object{"entry": list[0]}, "entry", "context")
		}
		_, err := s.api.post(ctx, "StateService/PutEntry", entry)
		if err == nil && name == "hold" {
			s.entries[id] = entry
		}
		return nil, err
	case "add":
		entry["add"] = c["number"]
		if c["keep"] != nil {
			entry["keep"] = fmt.Sprint(c["keep"], "s")
		}
		response, err := s.api.post(ctx, "StateService/AddToEntry", entry)
		if err != nil {
			return nil, err
		}
		sum, err := strconv.ParseFloat(fmt.Sprint(response["sum"]), 64) // JSON has 64-bit numbers as text
		return object{"sum": sum}, err
	case "delete":
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.entries, id)
		return s.api.post(ctx, "StateService/DeleteEntry", entry)
	case "entries":
		response, err := s.api.post(ctx, "StateService/ListEntries", object{"bucket": c["bucket"], "prefix": c["prefix"]})
		return object{"entries": entries(response["entries"])}, err
	case "conflicts":
		response, err := s.api.post(ctx, "StateService/ListConflicts", object{"bucket": c["bucket"]})
		list, _ := response["conflicts"].([]any)
		for _, one := range list {
			conflict, _ := one.(object)
			conflict["entries"] = entries(conflict["values"])
		}
		return object{"conflicts": list}, err
	default: // mirror
		response, err := s.api.post(ctx, "StateService/AwaitEntries", object{"bucket": c["bucket"]})
		if err == nil {
			go s.follow(context.WithoutCancel(ctx), c["bucket"], response)
		}
		return nil, err
	}
}

// keepEntries writes all entries again, without end.
func (s *state) keepEntries(ctx context.Context) {
	for ; ; <-time.After(keep / 8) {
		s.mu.Lock()
		for id, entry := range s.entries {
			if _, err := s.api.post(ctx, "StateService/PutEntry", entry); err != nil {
				fmt.Fprintln(os.Stderr, id, err) // the sidecar may be restarting
			}
		}
		s.mu.Unlock()
	}
}

// follow prints the changes of a bucket, without end.
func (s *state) follow(ctx context.Context, bucket any, response object) {
	known := map[any]bool{}
	for {
		changes, _ := response["changes"].([]any)
		missing := map[any]bool{}
		if response["reset"] == true {
			missing, known = known, map[any]bool{}
		}
		for _, c := range changes {
			change, _ := c.(object)
			s.show(object{"saw": "entries", "bucket": bucket, "key": change["key"], "entries": entries(change["entries"]), "lost": entries(change["lost"])})
			known[change["key"]] = true
			delete(missing, change["key"])
		}
		for key := range missing {
			s.show(object{"saw": "entries", "bucket": bucket, "key": key, "entries": []any{}})
		}
		next, err := s.api.post(ctx, "StateService/AwaitEntries", object{"bucket": bucket, "revision": response["revision"]})
		for ; err != nil; next, err = s.api.post(ctx, "StateService/AwaitEntries", object{"bucket": bucket}) {
			<-time.After(retryInterval) // the sidecar is restarting
		}
		response = next
	}
}

func entries(list any) []any {
	all, _ := list.([]any)
	out := []any{}
	for _, one := range all {
		e, _ := one.(object)
		out = append(out, object{"key": e["key"], "node": e["node"], "value": value(e["value"])})
	}
	return out
}
