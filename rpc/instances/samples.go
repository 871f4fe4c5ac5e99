package instances

import "slices"

// dropUnsampled removes the absent instances whose addresses enough samples have lacked since their sidecars ended.
// Their members stay as they are, so this cannot change a majority.
func (t *Table) dropUnsampled() {
	from := t.List.SampledFrom
	if from.IsZero() || len(t.absent) == 0 {
		return
	}
	isSampled := map[*Instance]bool{}
	for n := range t.List.Records {
		if r := &t.List.Records[n]; !r.SeenAt.Before(from) {
			isSampled[t.byKey[r.Key]] = true
		}
	}
	// A node that started later has never seen the address. A source with all living members would have had it.
	hasAll := !slices.ContainsFunc(t.all, func(i *Instance) bool { return i.Record == nil && i.Member.TakesPart() })
	t.absent = slices.DeleteFunc(t.absent, func(i *Instance) bool {
		isCovered := i.Member != nil && i.Member.Since.Before(from) && (i.Record != nil || hasAll)
		return isCovered && !isSampled[i] && !i.IsListed()
	})
}
