package protocol

import (
	"errors"
	"slices"

	"github.com/starlingmesh/starling/internal/base/batch"
)

// OwnMetaKey marks a batch in which each message begins with metadata of its own, see batch.CutPairs. It needs
// VersionOwnMeta.
const OwnMetaKey = batch.ReservedPrefix + "own"

func isOwnMetaMark(t Tag) bool { return t.Key == OwnMetaKey }

// HasOwnMeta reports whether a request is a batch in which each message has metadata of its own.
func (r *Request) HasOwnMeta() bool { return r.Count > 0 && slices.ContainsFunc(r.Meta, isOwnMetaMark) }

// CheckBatch returns an error unless each message of a batch is valid alone.
func (r *Request) CheckBatch() error {
	if err := batch.Check(r.Payload, r.Count); err != nil || !r.HasOwnMeta() {
		return err
	}
	check := func(pairs []byte) error { return batch.CheckPairs(pairs, min(batch.MaxPairs, MaxMeta-len(r.Meta))) }
	if r.IsMixed() {
		check = checkHead
	}
	for message := range batch.All(r.Payload, r.Count) {
		pairs, _, ok := batch.Cut(message)
		if !ok {
			return errors.New("the metadata of a message is incomplete")
		}
		if err := check(pairs); err != nil {
			return err
		}
	}
	return nil
}

// CutBatch removes the first message from a batch that has passed CheckBatch, and returns it as a request of its own.
func (r *Request) CutBatch() Request {
	first := *r
	first.Count, first.Meta = 0, slices.Clip(r.Meta)
	first.Payload, r.Payload, _ = batch.Cut(r.Payload)
	if r.IsMixed() {
		first = unmix(first.Payload)
	} else if r.HasOwnMeta() {
		var pairs []byte
		pairs, first.Payload, _ = batch.Cut(first.Payload)
		first.Meta = slices.DeleteFunc(slices.Clone(r.Meta), isOwnMetaMark)
		for key, value := range batch.Pairs(pairs) {
			first.Meta = append(first.Meta, Tag{Key: key, Value: value})
		}
	}
	r.Count--
	return first
}
