package dns

import (
	"cmp"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// If a complete list lacks an address, discovery concludes that its instance has ended, and calls no longer wait for
// it. So a round is reported as complete only if nothing suggests that nodes are missing from it. Three things do:
//
//   - A query has failed.
//   - A response was truncated.
//   - A response is a sample. Some servers, such as Route 53, return only a few random records of many.
//
// Such a round is partial. It adds addresses, and the others stay until they expire.

// srvWarnFrom is the number of SRV records from which a warning is logged. About 700 records fill 64 KB, the maximum
// size of a DNS message.
const srvWarnFrom = 500

// coverage describes how many of the nodes the responses of a round contain.
type coverage struct {
	isAnswered bool    // no failure hides a node
	samples    []found // the responses that contain only some of their nodes
	// isProven means that more nodes certainly exist. A response with many new addresses only looks like a sample,
	// because a deployment has the same effect.
	isProven bool
}

// coverageOf examines the result and the error of each configured name.
func (d *DNS) coverageOf(founds []found, errs []error) coverage {
	c := coverage{isAnswered: true}
	for i, f := range founds {
		name, hasFailed := d.cfg.Names[i], errs[i] != nil
		// In a complete list, the last records stand in for a failed query. Seeds have no need for that.
		if f.part || (hasFailed && !d.cfg.Complete) {
			c.isAnswered = false
		}
		isComparable := !hasFailed || (len(f.cands) > 0 && !f.part) // with the previous response
		if f.truncated {
			c.isProven = true
		} else if isComparable && d.sampled(name, f) {
			c.samples = append(c.samples, f)
			c.isProven = c.isProven || d.samplers[name].isProven
		}
	}
	return c
}

// conclude turns the results of all names into a complete or a partial list.
func (d *DNS) conclude(founds []found, errs []error) discovery.Round {
	c := d.coverageOf(founds, errs)
	var all found
	for _, f := range founds {
		all.merge(f)
	}
	expires := time.Now().Add(d.cfg.Keep)
	for i := range all.cands {
		all.cands[i].Expires = expires // a partial list removes no node, so nodes must expire
	}
	d.warn(all)

	round := discovery.Round{Err: cmp.Or(errs...), TTL: all.ttl}
	isEmpty, isUncut := len(all.cands) == 0, c.isAnswered && !all.truncated
	switch {
	case isEmpty && round.Err != nil: // only the error is reported
	case isUncut && (len(c.samples) == 0 || isEmpty): // a sample of existing nodes is never empty
		round.Seen = all.complete(round.Err)
	default:
		part := discovery.Partial{
			Candidates: all.cands, Skipped: all.skipped, Hosts: all.hosts(),
			Sample: c.isAnswered, Unproven: len(c.samples) > 0 && !c.isProven, Truncated: all.truncated,
			Declared: d.cfg.Sampling == always,
		}
		// An address that many random samples lack is gone. But a server can truncate each response in the same way,
		// and the records that stand in for a failed query are not a new sample.
		if isRandom := isUncut && c.isProven && round.Err == nil; isRandom {
			part.Drawn = d.draws.count(time.Now(), c.samples)
		}
		round.Seen = part
	}
	return round
}

// sampled reports whether f contains only some of the nodes.
func (d *DNS) sampled(name string, f found) bool {
	if d.cfg.Sampling == never {
		return false
	}
	s := d.samplers[name]
	if s == nil {
		s = &sampler{}
		d.samplers[name] = s
	}
	if d.cfg.Sampling == always {
		// A cache repeats one sample, which must not look as if the sampling had ended.
		if !s.repeats(f.keys()) {
			s.observe(f.keys())
		}
		return true
	}
	was := s.sticky > 0
	sampled := s.observe(f.keys())
	if is := s.sticky > 0; is != was {
		d.log.Info("dns: changed whether responses are treated as samples, which contain only some of the nodes",
			"name", name, "sampled", is)
	}
	return sampled
}

// warn logs when responses become too large.
func (d *DNS) warn(f found) {
	many := f.services >= srvWarnFrom
	if many && !d.wasLarge {
		d.log.Warn("dns: the SRV response is close to the limit of DNS, about 700 nodes; "+
			"use A records or another kind of source",
			"services", f.services, "bytes", f.size)
	}
	d.wasLarge = many
	if f.truncated && !d.wasTruncated {
		d.log.Warn("dns: a response was truncated, and TCP did not return the rest; calls expect only the instances in it",
			"names", d.cfg.Names, "addresses", len(f.cands), "fix", "allow TCP connections to the name servers")
	}
	d.wasTruncated = f.truncated
}
