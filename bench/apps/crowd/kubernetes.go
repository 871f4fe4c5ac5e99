package main

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	sliceMax   = 100             // pods in an endpoint slice, as in Kubernetes
	probeEvery = 2 * time.Second // as in the chart
)

type pod struct{ name, ip string }

// A phase is the conditions of an endpoint, in JSON.
type phase string

const (
	starting    phase = `{"ready":true,"serving":false}`
	serving     phase = `{"ready":true,"serving":true}`
	terminating phase = `{"ready":true,"serving":true,"terminating":true}`
	deleted     phase = ""
)

// kubernetes answers each request with a watch of the endpoint slices of one Service.
type kubernetes struct {
	mu        sync.Mutex
	changed   *sync.Cond
	slices    []map[pod]phase
	version   int
	changedIn []int // by slice: the version of its last change
}

func newKubernetes() *kubernetes {
	k := &kubernetes{}
	k.changed = sync.NewCond(&k.mu)
	return k
}

// set adds, changes or deletes a pod.
func (k *kubernetes) set(p pod, to phase) {
	k.mu.Lock()
	defer k.mu.Unlock()
	at := slices.IndexFunc(k.slices, func(s map[pod]phase) bool { return s[p] != deleted })
	if at < 0 {
		at = slices.IndexFunc(k.slices, func(s map[pod]phase) bool { return len(s) < sliceMax })
	}
	if at < 0 {
		at = len(k.slices)
		k.slices = append(k.slices, map[pod]phase{})
		k.changedIn = append(k.changedIn, 0)
	}
	k.slices[at][p] = to
	if to == deleted {
		delete(k.slices[at], p)
	}
	k.version++
	k.changedIn[at] = k.version
	k.changed.Broadcast()
}

// probe does the work of the kubelet for a real sidecar. It returns when that is ready.
func (k *kubernetes) probe(p pod) {
	kubelet := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	isReady := func() bool {
		response, err := kubelet.Get("http://" + p.ip + ":7828/readyz")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	}
	for !isReady() {
		time.Sleep(probeEvery / 4)
	}
	k.set(p, serving)
	go func() {
		for range time.Tick(probeEvery) {
			isReady()
		}
	}()
}

const (
	event       = `{"type":%q,"object":{"apiVersion":"discovery.k8s.io/v1","kind":"EndpointSlice",%s}}` + "\n"
	endOfList   = `"metadata":{"resourceVersion":"%d","annotations":{"k8s.io/initial-events-end":"true"}}`
	sliceFields = `"metadata":{"name":"s%d","namespace":"bench","resourceVersion":"%d"},` +
		`"addressType":"IPv4","endpoints":[%s]`
	endpoint = `{"addresses":[%q],"conditions":%s,"nodeName":"machine","zone":"zone",` +
		`"targetRef":{"kind":"Pod","name":%q,"uid":%[3]q}}`
)

func (k *kubernetes) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	events, version := k.eventsAfter(0)
	events += fmt.Sprintf(event, "BOOKMARK", fmt.Sprintf(endOfList, version))
	for r.Context().Err() == nil {
		_, _ = io.WriteString(w, events)          // after an error, the context ends
		_ = http.NewResponseController(w).Flush() // likewise
		events, version = k.eventsAfter(version)
	}
}

// eventsAfter waits for a change, and returns an event for each slice that is newer than a version.
func (k *kubernetes) eventsAfter(version int) (events string, newest int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for k.version == version {
		k.changed.Wait()
	}
	for i, slice := range k.slices {
		if k.changedIn[i] <= version {
			continue
		}
		var endpoints []string
		for p, conditions := range slice {
			endpoints = append(endpoints, fmt.Sprintf(endpoint, p.ip, conditions, p.name))
		}
		events += fmt.Sprintf(event, "MODIFIED", fmt.Sprintf(sliceFields, i, k.version, strings.Join(endpoints, ",")))
	}
	return events, k.version
}
