package kubernetes

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/strategies/kubernetes/delegate"
)

// missingFor is how long a pod must be missing before it is withdrawn. A pod can be missing for a moment while Kubernetes moves it to
// another endpoint slice, or replaces deleted slices.
const missingFor = 3 * time.Second

// reporter passes the pods of all namespaces to the sink. It reports new and changed pods at once. Pods that are gone are missing
// from the next complete list, so that the manager can detect a suspicious result.
type reporter struct {
	k          *Kubernetes
	sink       discovery.Sink
	namespaces []string
	updates    chan update
	latest     []*delegate.Update // by namespace; nil before the first one

	known    map[string]discovery.Candidate // what the sink knows
	missing  map[string]time.Time           // since when a known pod is missing from the updates
	complete bool                           // the sink got a complete list since the last failure

	ownName, ownNamespace string // of this pod, for group_by
}

type update struct {
	namespace int
	delegate.Update
}

func newReporter(k *Kubernetes, sink discovery.Sink, namespaces []string, ownNamespace string) *reporter {
	name, _ := os.Hostname() // the name of the pod, unless its spec contains another one
	return &reporter{
		k: k, sink: sink, namespaces: namespaces, updates: make(chan update), latest: make([]*delegate.Update, len(namespaces)),
		known: map[string]discovery.Candidate{}, ownName: name, ownNamespace: ownNamespace,
	}
}

// send passes an update of a namespace to run.
func (r *reporter) send(ctx context.Context, namespace int, u delegate.Update) {
	select {
	case r.updates <- update{namespace, u}:
	case <-ctx.Done():
	}
}

func (r *reporter) run(ctx context.Context) {
	var resync, complete <-chan time.Time
	if r.k.cfg.Resync > 0 {
		ticker := time.Tick(r.k.cfg.Resync)
		resync = ticker
	}
	for {
		select {
		case <-ctx.Done():
			return
		case u := <-r.updates:
			r.latest[u.namespace] = &u.Update
			if r.update(u.Changed) && complete == nil {
				complete = time.After(missingFor)
			}
			continue
		case <-r.k.refresh:
		case <-resync:
		case <-complete:
			complete = nil
		}
		if r.complete && r.reportAll() && complete == nil {
			complete = time.After(missingFor)
		}
	}
}

// update reports the latest changes. It reports nothing before each namespace has a list or an error, so that the first report is
// complete if possible. changed is that of the newest update.
func (r *reporter) update(changed []string) (completeLater bool) {
	var failed error
	for _, u := range r.latest {
		if u == nil {
			return false
		}
		if u.Err != nil {
			failed = u.Err
		}
	}
	if failed == nil && r.complete && changed != nil {
		r.reportChanges(r.lookUp(time.Now(), changed))
		return true
	}
	r.updateMissing(time.Now())
	if failed == nil && !r.complete {
		return r.reportAll()
	}
	for _, u := range r.latest {
		r.reportChanges(u.Candidates)
	}
	if failed != nil {
		r.complete, r.missing = false, nil // the time of a failure does not count
		r.sink.Fail(r.k.explain(failed, r.namespaces))
	}
	return failed == nil
}

// lookUp returns the pods with some keys, and does what updateMissing does for these keys.
func (r *reporter) lookUp(now time.Time, keys []string) (pods []discovery.Candidate) {
	for _, key := range keys {
		before := len(pods)
		for _, u := range r.latest {
			if c := u.Find(key); c != nil {
				pods = append(pods, *c)
			}
		}
		if _, known := r.known[key]; known && len(pods) == before {
			r.missing[key] = cmp.Or(r.missing[key], now)
		} else {
			delete(r.missing, key)
		}
	}
	return pods
}

// updateMissing records which known pods are missing from the latest updates.
func (r *reporter) updateMissing(now time.Time) {
	listed := make(map[string]bool, len(r.known))
	for _, u := range r.latest {
		for i := range u.Candidates {
			listed[u.Candidates[i].Key] = true
		}
	}
	missing := map[string]time.Time{}
	for key := range r.known {
		if !listed[key] {
			missing[key] = cmp.Or(r.missing[key], now)
		}
	}
	r.missing = missing
}

// reportAll reports all pods, also those that have been missing for less than missingFor. If there are such pods, it returns true, and
// must be called again later.
func (r *reporter) reportAll() (again bool) {
	var o discovery.Complete
	o.Candidates = slices.Grow(o.Candidates, len(r.known))
	known := make(map[string]discovery.Candidate, len(r.known))
	own := r.ownRevision()
	for _, u := range r.latest {
		o.Skipped = append(o.Skipped, u.Skipped...)
		for i := range u.Candidates {
			c := new(corrected(u.Candidates[i]))
			if why := r.exclude(c, own); why != "" {
				if len(o.Skipped) < skippedMax {
					o.Skipped = append(o.Skipped, skipped(c, why))
				}
				continue
			}
			known[c.Key] = *c
			o.Candidates = append(o.Candidates, *c)
		}
	}
	for key, since := range r.missing {
		if c, ok := r.known[key]; ok && time.Since(since) < missingFor {
			known[key] = c
			o.Candidates = append(o.Candidates, c)
			again = true
		} else {
			delete(r.missing, key)
		}
	}
	r.known, r.complete = known, true
	r.sink.Observe(o)
	return again
}

// reportChanges reports those of some pods that are new or have changed.
func (r *reporter) reportChanges(pods []discovery.Candidate) {
	var changed []discovery.Candidate
	own := r.ownRevision()
	for i := range pods {
		c := corrected(pods[i])
		old, known := r.known[c.Key]
		if known && old.Equal(c) {
			continue
		}
		// A known pod that is terminating is reported before it is withdrawn, so that it gets no new connections.
		if r.exclude(&c, own) == "" || (known && c.Terminating == discovery.Yes) {
			r.known[c.Key] = c
			changed = append(changed, c)
		}
	}
	switch {
	case len(changed) == 0:
	case r.complete:
		r.sink.Observe(discovery.Delta{Upserts: changed})
	default:
		r.sink.Observe(discovery.Partial{Candidates: changed})
	}
}

// corrected returns a pod that is ready only if it is serving. For a Service with publishNotReadyAddresses, the condition ready is always
// true. This is done here and not in the converter, because the watcher of another sidecar forwards pods as they are.
func corrected(c discovery.Candidate) discovery.Candidate {
	if c.Serving == discovery.No || c.Terminating == discovery.Yes {
		c.Ready = discovery.No
	}
	return c
}

// exclude returns the reason why the configuration excludes a pod, or an empty string. own is the revision of this pod.
func (r *reporter) exclude(c *discovery.Candidate, own string) string {
	cfg := &r.k.cfg
	switch {
	case c.Terminating == discovery.Yes && !cfg.Include[terminating]:
		return "the pod is terminating"
	case c.Serving == discovery.No && !cfg.Include[notReady]:
		return "the pod is not ready"
	case cfg.GroupBy != revision || c.Labels[revision] == own && own != "":
		return ""
	case own == "":
		return "the revision of the local pod is unknown, because the source does not list it; check that the selector matches it"
	default:
		return fmt.Sprintf("the pod has revision %q, the local pod has %q", c.Labels[revision], own)
	}
}

// ownRevision returns the revision of this pod, or an empty string if it is not known or not needed.
func (r *reporter) ownRevision() string {
	if r.k.cfg.GroupBy != revision {
		return ""
	}
	for _, u := range r.latest {
		for i := range u.Candidates {
			c := &u.Candidates[i]
			isOwn := c.Host == r.ownName || r.k.cfg.Address == hostname && strings.HasPrefix(c.Host, r.ownName+".")
			if isOwn && (r.ownNamespace == "" || r.ownNamespace == c.Labels["namespace"]) {
				return c.Labels[revision]
			}
		}
	}
	return ""
}
