package dns

import (
	"slices"
	"strings"

	"github.com/starlingmesh/starling/discovery"
)

// splitSoleTarget makes a node of each address if the source has one SRV record, and its target has several addresses
// of one IP version. Otherwise each sidecar would take that record for its own, and the nodes would never meet. Among
// several records, such a target is more likely one machine with two interfaces, which must count once.
func (d *DNS) splitSoleTarget(founds []found, errs []error) {
	records := map[string]bool{} // two names can lead to the same record
	isKnown := true
	for i, f := range founds {
		for _, key := range f.records {
			records[key] = true
		}
		hasFailed := errs[i] != nil && len(f.records) == 0
		if hasFailed && d.cfg.typeOf(d.cfg.Names[i]) == srv {
			isKnown = false
		}
	}
	// A name that fails can have more records, and a failure must not change the keys.
	d.hasOneRecord = len(records) == 1 && (isKnown || d.hasOneRecord)
	if !d.hasOneRecord {
		return
	}
	for i := range founds {
		if f := &founds[i]; len(f.cands) > 0 && hasSeveralOfOneVersion(f.cands[0].Addrs) {
			f.split()
		}
	}
}

// split replaces the only candidate by one for each of its addresses, as if the target had been queried for them.
func (f *found) split() {
	target := f.cands[0]
	f.cands = nil
	for _, addr := range target.Addrs {
		c := discovery.Candidate{Key: addr, Addrs: []string{addr}, Host: target.Host, Labels: target.Labels}
		f.cands = append(f.cands, c)
	}
	f.targets = nil // an entry stands for one node
	f.part = f.part || f.lookups.part
	f.truncated = f.truncated || f.lookups.truncated
}

func hasSeveralOfOneVersion(addrs []string) bool {
	v4 := slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { return strings.HasPrefix(addr, "[") })
	return len(v4) > 1 || len(addrs)-len(v4) > 1
}
