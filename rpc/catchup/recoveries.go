package catchup

// rank orders the recoveries as package recovery does. A lower one runs first, because a cache fills from its worker.
type rank uint8

const (
	rankReload rank = iota // it makes up only for its own method
	rankBoth               // it makes up for its own method and for others
	rankFlush              // it makes up only for other methods
)

// rankOf returns the rank of a method's recovery.
func (w *Worker) rankOf(method string) rank { return w.rank(w.recoveryOf(method)) }

func (w *Worker) rank(recovery string) rank {
	switch {
	case recovery == "" || w.handlers.Recoveries()[recovery] != recovery:
		return rankFlush
	case len(w.recoveredBy(recovery)) > 1:
		return rankBoth
	default:
		return rankReload
	}
}

// recoveryOf returns the method that makes up for a missed one, or an empty string.
func (w *Worker) recoveryOf(method string) string {
	if causes := w.causesOf(method); len(causes) > 0 {
		return w.handlers.Recoveries()[causes[0]]
	}
	return ""
}

// causesOf returns the configured methods that a miss stands for. A missed flush stands for its purges.
func (w *Worker) causesOf(method string) []string {
	if w.handlers.Recoveries()[method] != "" {
		return []string{method}
	}
	return w.recoveredBy(method)
}

func (w *Worker) recoveredBy(recovery string) (methods []string) {
	for method, other := range w.handlers.Recoveries() { // any order: no caller depends on it
		if other == recovery {
			methods = append(methods, method)
		}
	}
	return methods
}

func (w *Worker) hasUndeclaredRecovery(method string) bool {
	return w.recoveryOf(method) != "" && !w.handlers.IsDeclared(method)
}
