package client

import (
	"slices"
	"sync"
)

// turns has the jobs of ordered handlers. Only the first one of each method and sender runs. It belongs to the client,
// because a handler can outlast its session.
type turns struct {
	mu   sync.Mutex
	jobs []*job // oldest first; the sidecar limits their number in each session
}

// sharesOrder reports whether two jobs have one method and sender. The ID of a sender changes when its sidecar
// restarts, and the first messages of a new member can lack its name.
func (j *job) sharesOrder(other *job) bool {
	a := j.request
	b := other.request
	return a.GetMethod() == b.GetMethod() && (a.GetCallerId() == b.GetCallerId() || a.GetCaller() == b.GetCaller())
}

// add adds a job, and reports whether it can run at once.
func (t *turns) add(j *job) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	isFirst := !slices.ContainsFunc(t.jobs, j.sharesOrder)
	t.jobs = append(t.jobs, j)
	return isFirst
}

// end removes a job that has had its turn, and returns those that have waited only for it.
func (t *turns) end(ended *job) (due []*job) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.jobs = slices.DeleteFunc(t.jobs, func(j *job) bool { return j == ended })
	for n, j := range t.jobs {
		if j.sharesOrder(ended) && !slices.ContainsFunc(t.jobs[:n], j.sharesOrder) {
			due = append(due, j)
		}
	}
	return due
}
