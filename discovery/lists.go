package discovery

import "slices"

// Lists reports whether a source lists an address now, in the form that [ParseAddr] returns. The cache file does not
// count.
func (m *Manager) Lists(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.registry.byAddr[addr], m.registry.listed)
}
