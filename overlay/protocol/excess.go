package protocol

import "fmt"

// Excess is one part of an entry or selector that exceeds its limit.
type Excess struct {
	Field     string // name, zone, addresses, tags, tags.KEY, handlers or groups
	Size, Max int
	Unit      string // of both: bytes or entries
}

func (e Excess) String() string {
	return fmt.Sprintf("has %d %s; the limit is %d", e.Size, e.Unit, e.Max)
}

// Excess returns every part of the entry that exceeds its limit. Package wire cannot
// encode such an entry. Check everything that comes from a configuration or an
// application with this method first.
func (e *Entry) Excess() []Excess {
	var over excesses
	over.text("name", e.Name, MaxName)
	over.text("zone", e.Zone, MaxName)
	over.texts("addresses", e.Addrs, MaxAddrs)
	over.tags("tags", e.Tags)
	over.texts("handlers", e.Handlers, MaxHandlers)
	over.texts("groups", e.Groups, MaxGroups)
	over.text("addresses of messages", e.Addresses, MaxAddresses)
	return over
}

// Excess returns every part of the selector that exceeds its limit, see Entry.Excess.
func (s *Selector) Excess() []Excess {
	var over excesses
	over.count("nodes", len(s.IDs), MaxSelectIDs)
	over.text("zone", s.Zone, MaxName)
	over.text("group", s.Group, MaxName)
	over.text("handler", s.Handler, MaxName)
	over.tags("tags", s.Tags)
	return over
}

type excesses []Excess

func (x *excesses) text(field, s string, limit int) {
	if len(s) > limit {
		*x = append(*x, Excess{field, len(s), limit, "bytes"})
	}
}

func (x *excesses) count(field string, n, limit int) {
	if n > limit {
		*x = append(*x, Excess{field, n, limit, "entries"})
	}
}

func (x *excesses) texts(field string, list []string, limit int) {
	x.count(field, len(list), limit)
	for _, s := range list {
		x.text(field, s, MaxName)
	}
}

func (x *excesses) tags(field string, list []Tag) {
	x.count(field, len(list), MaxTags)
	for _, t := range list {
		x.text(field+"."+shortened(t.Key)+" (the key)", t.Key, MaxName)
		x.text(field+"."+shortened(t.Key), t.Value, MaxValue)
	}
}

// shortened returns the key, or its beginning if it is long.
func shortened(key string) string {
	const most = 64
	if len(key) <= most {
		return key
	}
	return fmt.Sprintf("%.*q…", most, key)
}
