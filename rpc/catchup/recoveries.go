package catchup

// rank orders the recoveries as package recovery does. A lower one runs first, because a cache fills from its worker.
type rank uint8

const (
	rankReload rank = iota // it makes up only for its own method
	rankBoth               // it makes up for its own method and for others
	rankFlush              // it makes up only for other methods
)

// rankOf returns the rank of a method's recovery.
func (m *Machine) rankOf(method string) rank { return m.rank(m.recoveryOf(method)) }

func (m *Machine) rank(recovery string) rank {
	switch {
	case recovery == "" || m.settings.Recoveries()[recovery] != recovery:
		return rankFlush
	case len(m.recoveredBy(recovery)) > 1:
		return rankBoth
	default:
		return rankReload
	}
}

// recoveryOf returns the method that makes up for a missed one, or an empty string.
func (m *Machine) recoveryOf(method string) string {
	if causes := m.causesOf(method); len(causes) > 0 {
		return m.settings.Recoveries()[causes[0]]
	}
	return ""
}

// causesOf returns the configured methods that a miss stands for. A missed flush stands for its purges.
func (m *Machine) causesOf(method string) []string {
	if m.settings.Recoveries()[method] != "" {
		return []string{method}
	}
	return m.recoveredBy(method)
}

func (m *Machine) recoveredBy(recovery string) (methods []string) {
	for method, other := range m.settings.Recoveries() { // any order: no caller depends on it
		if other == recovery {
			methods = append(methods, method)
		}
	}
	return methods
}

func (m *Machine) hasUndeclaredRecovery(method string) bool {
	return m.recoveryOf(method) != "" && !m.settings.IsDeclared(method)
}
