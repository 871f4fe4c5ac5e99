package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/rendezvous"
)

const (
	cacheSource   = "cache" // name of the source in evidence
	cacheMax      = 256     // members
	cacheBytesMax = 1 << 20
	cacheSoon     = 5 * time.Second // the first time, so that an operator soon notices if the file cannot be written
	cacheEvery    = 30 * time.Second
	cacheKeep     = 10 * time.Minute // after the first result of a source
)

// cacheFile is the content of the cache file: live members at the time of writing.
type cacheFile struct {
	Version int        `json:"version"`
	Peers   [][]string `json:"peers"` // addresses of each member
}

func (m *Manager) loadCache() {
	members, err := readCache(m.cfg.CacheFile)
	if err != nil {
		m.log.Warn("cannot read discovery.cache_file; continuing without saved addresses", "path", m.cfg.CacheFile, "why", err)
		return
	}
	m.Recall(members)
}

// Recall adds the addresses of former members like those of the cache file: they are contacts for some minutes, but
// do not count as listed.
func (m *Manager) Recall(members [][]string) {
	var cands []Candidate
	for _, addrs := range members {
		if len(addrs) > 0 {
			cands = append(cands, Candidate{Key: addrs[0], Addrs: addrs})
		}
	}
	if len(cands) == 0 {
		return
	}
	hasResult := func(s *sourceState) bool { return !s.isCache && !s.health.LastSuccess.IsZero() }
	m.change(func(now time.Time) {
		m.registry.observe(now, len(m.sources), Partial{Candidates: cands})
		if slices.ContainsFunc(m.registry.sources, hasResult) {
			m.registry.expireCache(now)
		}
	})
}

func readCache(path string) ([][]string, error) {
	data, err := ReadFile(path, cacheBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var c cacheFile
	if err := json.Unmarshal(data, &c); err != nil {
		return nil, fmt.Errorf("parse: %w", err)
	}
	if c.Version != 1 {
		return nil, fmt.Errorf("unsupported version %d", c.Version)
	}
	return c.Peers[:min(len(c.Peers), cacheMax)], nil
}

// keepCache writes the live members regularly and at the end.
func (m *Manager) keepCache(ctx context.Context) {
	ticker := time.NewTicker(cacheSoon)
	defer ticker.Stop()
	var written []byte
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-ticker.C:
			ticker.Reset(cacheEvery)
		}
		m.mu.Lock()
		members := m.registry.liveMembers(cacheMax)
		m.mu.Unlock()
		if len(members) == 0 {
			continue // the previous file is more useful
		}
		data, err := json.Marshal(cacheFile{Version: 1, Peers: members})
		if err != nil {
			panic(err) // strings can always be encoded
		}
		if slices.Equal(data, written) {
			continue
		}
		err = WriteFile(m.cfg.CacheFile, data)
		if err == nil {
			written = data
		}
		m.setCacheErr(err)
	}
}

// setCacheErr records whether the file can be written, and logs a change.
func (m *Manager) setCacheErr(err error) {
	m.mu.Lock()
	before := m.cacheErr
	m.cacheErr = ""
	if err != nil {
		m.cacheErr = err.Error()
	}
	if m.cacheErr != before {
		m.outdate()
	}
	m.mu.Unlock()
	switch {
	case err != nil && before == "":
		m.log.Warn("cannot write discovery.cache_file; continuing without it", "path", m.cfg.CacheFile, "why", err)
	case err == nil && before != "":
		m.log.Info("discovery.cache_file can be written again", "path", m.cfg.CacheFile)
	}
}

// liveMembers returns the addresses of up to n live members. Each node selects different ones.
func (r *registry) liveMembers(n int) [][]string {
	var ids []string
	for id, addrs := range r.members {
		if len(addrs) > 0 {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b string) int {
		return cmp.Or(cmp.Compare(rendezvous.Rank(r.cfg.Self, a), rendezvous.Rank(r.cfg.Self, b)), cmp.Compare(a, b))
	})
	var members [][]string
	for _, id := range ids[:min(len(ids), n)] {
		members = append(members, slices.Clone(r.members[id]))
	}
	return members
}

// IsReservedName reports whether a name is not available to a [Source], because it stands for the cache file.
func IsReservedName(name string) bool { return name == cacheSource }
