package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/strategies/kubernetes/delegate"
)

const (
	// Changes are collected for this time before they are reported. A report compares all pods, so it is longer for many pods.
	collectFor     = 20 * time.Millisecond
	collectForEach = 20 * time.Microsecond
	watchTimeout   = 5 * time.Minute // the API server ends a watch after one to two times this time, and another one begins
	skippedMax     = 64
	// A watch that ends within shortWatch and without an event has not worked. shortWatchesMax of them in a row are a failure.
	shortWatch      = time.Second
	shortWatchesMax = 2
	// An error belongs to the same outage as the previous one if it follows within outageGap, which exceeds each backoff.
	outageGap = 2 * requestTimeout
)

// watcher watches the objects of one namespace. It does not use the Reflector of client-go, which retries some errors without
// reporting them and can leave a request running.
type watcher struct {
	cfg       *Config
	client    *rest.RESTClient
	namespace string
	convert   *converter
	timeout   time.Duration

	version string           // resource version up to which objects is complete; empty: all objects must be read again
	objects map[string][]pod // by a name that identifies the object
	pods    int              // number of pods in the last update
	short   int              // number of watches in a row that have not worked; see shortWatch
	hasRead bool             // it has read all objects before
}

// run reports all pods after each change, and each failure, until ctx ends.
func (w *watcher) run(ctx context.Context, report func(delegate.Update)) {
	ctx = klog.NewContext(ctx, klog.Logger{}) // errors are reported, and must not appear in the log of client-go, too
	w.version, w.objects = "", nil
	defer func() { w.objects = nil }()
	fail := func(err error) {
		report(w.update(fmt.Errorf("watch %s in namespace %s: %w", w.cfg.Resource, w.namespace, err)))
	}
	ctx = whenOverdue(ctx, w.timeout, fail)
	var backoff discovery.Backoff
	var failedAt time.Time
	for {
		began := time.Now()
		resumes := w.version != ""
		err := w.watch(ctx, report)
		if ctx.Err() != nil {
			return
		}
		// The API server keeps changes only for a while. That is routine, unless the list was already in doubt.
		isExpired := apierrors.IsResourceExpired(err) || apierrors.IsGone(err)
		isRoutine := isExpired && time.Since(failedAt) >= outageGap
		if err != nil {
			failedAt = time.Now()
			if !isRoutine {
				fail(err)
			}
		} else if time.Since(began) >= requestTimeout {
			backoff = discovery.Backoff{} // the list counts as current during the pause, which must therefore be short
		}
		// During an outage, etcd may have been restored from a backup. The API server then accepts a version that it
		// has not reached, and sends nothing. Only a server that throttles is spared the lists of all its clients.
		if err != nil && !apierrors.IsTooManyRequests(err) {
			w.version = ""
		}
		maySkipPause := resumes || isRoutine // neither holds twice in a row, so the next attempt is followed by a pause
		if isExpired && maySkipPause {
			continue
		}
		timer := time.NewTimer(backoff.Next())
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
	}
}

// watch opens a watch and reports changes until the watch ends.
func (w *watcher) watch(ctx context.Context, report func(delegate.Update)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 2*(watchTimeout+requestTimeout), discovery.Classed(discovery.Timeout, "the API server did not end the watch in time"))
	defer cancel()
	ctx, stop := untilUnreachable(ctx)
	defer stop()
	stream, err := w.open(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer closeStream(stream)
	if err := context.Cause(ctx); err != nil {
		return err
	}
	var collect <-chan time.Time
	if w.short < shortWatchesMax {
		report(w.update(nil)) // also if nothing has changed: it ends a previous failure
	} else {
		collect = time.After(shortWatch)
	}
	opened, version := time.Now(), w.version
	for {
		select {
		case <-collect:
			collect, w.short = nil, 0
			report(w.update(nil))
		case event, ok := <-stream.ResultChan():
			if !ok {
				return cmp.Or(context.Cause(ctx), w.ended(w.version != version || time.Since(opened) >= shortWatch))
			}
			m, err := w.apply(event, w.objects)
			if err != nil {
				return err
			}
			w.version = m.GetResourceVersion()
			if collect == nil && event.Type != watch.Bookmark {
				collect = time.After(collectFor + time.Duration(w.pods)*collectForEach)
			}
		}
	}
}

// ended returns an error if the watches end at once, for example behind a proxy that does not pass streams on.
func (w *watcher) ended(worked bool) error {
	if w.short++; worked {
		w.short = 0
	}
	if w.short < shortWatchesMax {
		return nil
	}
	return discovery.Classed(discovery.Unavailable, "each watch ends at once; check the API server and the proxies in front of it")
}

func closeStream(stream watch.Interface) {
	stream.Stop()
	for range stream.ResultChan() { // until its goroutine has ended
	}
}

// readAll reads the objects at the beginning of a watch. A bookmark marks their end.
func (w *watcher) readAll(stream watch.Interface) error {
	objects := map[string][]pod{}
	for {
		select {
		case <-time.After(requestTimeout):
			return discovery.Classed(discovery.Timeout, "the API server sent nothing for %v before the list of objects was complete", requestTimeout)
		case event, ok := <-stream.ResultChan():
			if !ok {
				return errors.New("the connection ended before the list of objects was complete")
			}
			m, err := w.apply(event, objects)
			if err != nil {
				return err
			}
			if m.GetAnnotations()[metav1.InitialEventsAnnotationKey] == "true" {
				w.objects, w.version = objects, m.GetResourceVersion()
				w.hasRead = true
				return nil
			}
		}
	}
}

// apply applies an event to objects. It returns the metadata of the object in the event.
func (w *watcher) apply(event watch.Event, objects map[string][]pod) (metav1.Object, error) {
	if event.Type == watch.Error {
		return nil, apierrors.FromObject(event.Object)
	}
	m, err := meta.Accessor(event.Object)
	if err != nil {
		return nil, err
	}
	switch event.Type {
	case watch.Bookmark: // contains only a version
	case watch.Deleted:
		delete(objects, w.convert.name(event.Object, m))
	default:
		objects[w.convert.name(event.Object, m)] = w.convert.pods(event.Object)
	}
	return m, nil
}

// open opens a watch for the changes since version. If version is empty, it first reads all objects.
func (w *watcher) open(ctx context.Context) (watch.Interface, error) {
	seconds := int64(watchTimeout.Seconds() * (1 + rand.Float64()))
	opts := metav1.ListOptions{Watch: true, AllowWatchBookmarks: true, ResourceVersion: w.version, TimeoutSeconds: &seconds}
	if w.version != "" {
		return w.request(opts).Watch(ctx)
	}
	opts.SendInitialEvents, opts.ResourceVersionMatch = new(true), metav1.ResourceVersionMatchNotOlderThan
	stream, err := w.request(opts).Watch(ctx)
	if err == nil {
		if err = w.readAll(stream); err == nil {
			return stream, nil
		}
		closeStream(stream)
	}
	// API servers before Kubernetes 1.32 reject this request. Newer ones send an internal error if their storage does not support it,
	// such as etcd before 3.4.25 or 3.5.8.
	if !apierrors.IsInvalid(err) && !apierrors.IsInternalError(err) {
		return nil, err
	}
	if err := w.list(ctx); err != nil {
		return nil, err
	}
	return w.open(ctx)
}

// list reads all objects with one request. As in client-go, only the first list accepts any version from the cache of
// the API server. A later one could then be older than what this node has reported.
func (w *watcher) list(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var opts metav1.ListOptions
	if !w.hasRead {
		opts.ResourceVersion = "0"
	}
	list, err := w.request(opts).Do(ctx).Get()
	if err != nil {
		return err
	}
	w.hasRead = true
	w.objects = map[string][]pod{}
	err = meta.EachListItem(list, func(o runtime.Object) error {
		m, err := meta.Accessor(o)
		if err == nil {
			w.objects[w.convert.name(o, m)] = w.convert.pods(o)
		}
		return err
	})
	if err != nil {
		return err
	}
	m, err := meta.ListAccessor(list)
	if err == nil {
		w.version = m.GetResourceVersion()
	}
	return err
}

func (w *watcher) request(opts metav1.ListOptions) *rest.Request {
	opts.LabelSelector, opts.FieldSelector = w.cfg.labelSelector(), w.cfg.fieldSelector()
	return w.client.Get().Namespace(apiNamespace(w.namespace)).Resource(w.cfg.Resource).VersionedParams(&opts, metav1.ParameterCodec)
}

// update returns all pods. One pod can be in several objects: in an endpoint slice for each IP version and each Service, and for a
// moment in two slices when the API server moves it.
func (w *watcher) update(err error) delegate.Update {
	u := delegate.Update{Err: err}
	if w.objects == nil {
		return u
	}
	version, _ := strconv.ParseUint(w.version, 10, 64)
	u.Version = max(version, 1)
	merged := make(map[string]pod, w.pods)
	for _, name := range slices.Sorted(maps.Keys(w.objects)) {
		for _, p := range w.objects[name] {
			if other, ok := merged[p.Key]; ok {
				p = merge(other, p)
			}
			merged[p.Key] = p
		}
	}
	w.pods = len(merged)
	u.Candidates = slices.Grow(u.Candidates, len(merged))
	for _, key := range slices.Sorted(maps.Keys(merged)) {
		p := merged[key]
		if p.why == "" {
			u.Candidates = append(u.Candidates, p.Candidate)
		} else if len(u.Skipped) < skippedMax {
			u.Skipped = append(u.Skipped, skipped(&p.Candidate, p.why))
		}
	}
	return u
}
