package kubernetes

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/strategies/kubernetes/delegate"
)

const (
	endOfList = `{"type": "BOOKMARK", "object": {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
	"metadata": {"resourceVersion": "7", "annotations": {"k8s.io/initial-events-end": "true"}}}}`
	expired = `{"type": "ERROR", "object": {"apiVersion": "v1", "kind": "Status", "reason": "Expired", "code": 410}}`
)

// script is an API server for virtual time. It returns the status and the events of a watch, which lasts for a minute.
type script func(isList bool) (status int, events string)

func (s script) RoundTrip(r *http.Request) (*http.Response, error) {
	status, events := s(r.URL.Query().Has("sendInitialEvents"))
	response := &http.Response{StatusCode: status, Header: http.Header{"Content-Type": {"application/json"}}}
	response.Body = http.NoBody
	if status == http.StatusOK {
		body, stream := io.Pipe()
		response.Body = body
		go io.Copy(stream, strings.NewReader(events))
		time.AfterFunc(time.Minute, func() { stream.Close() })
		context.AfterFunc(r.Context(), func() { stream.Close() })
	}
	return response, nil
}

// watchScript runs a watcher until the test ends. The result shows whether its last update was free of errors.
func watchScript(t *testing.T, s script) (isHealthy *atomic.Bool) {
	isHealthy = &atomic.Bool{}
	go watcherOf(t, s).run(t.Context(), func(u delegate.Update) { isHealthy.Store(u.Err == nil) })
	synctest.Wait()
	return isHealthy
}

// watcherOf returns a watcher whose requests go to server.
func watcherOf(t *testing.T, server http.RoundTripper) *watcher {
	c := Default()
	c.Kubeconfig = writeKubeconfig(t, "server: http://localhost", "")
	a, err := connect(&c)
	if err != nil {
		t.Fatal(err)
	}
	login := a.http.Transport.(loginTransport)
	login.next = reportingTransport{server, a.route}
	a.http.Transport = login
	client, err := a.client(resources[EndpointSlices])
	if err != nil {
		t.Fatal(err)
	}
	return &watcher{cfg: &c, client: client, namespace: "shop", convert: &converter{cfg: &c}, timeout: requestTimeout}
}

func TestALoginThatHangsIsReportedOnceItIsLateAndCanStillSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logins atomic.Int32
		loggedIn := make(chan struct{})
		isHealthy := watchScript(t, func(bool) (int, string) {
			if logins.Add(1) > 1 {
				<-loggedIn
			}
			return http.StatusOK, endOfList
		})

		for _, wait := range []time.Duration{time.Minute + time.Second + requestTimeout, time.Hour} {
			time.Sleep(wait)
			if isHealthy.Load() || logins.Load() != 2 {
				t.Errorf("healthy: %t, after %d logins; want a failure during the second", isHealthy.Load(), logins.Load())
			}
		}
		close(loggedIn)
		time.Sleep(time.Minute)
		if !isHealthy.Load() {
			t.Error("the watcher has not recovered after the login")
		}
	})
}

func TestAListThatExpiredDuringAnOutageNeverCountsAsCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var lists atomic.Int32
		isHealthy := watchScript(t, func(isList bool) (int, string) {
			switch {
			case isList:
				lists.Add(1)
				return http.StatusOK, endOfList
			case time.Since(began) < 5*time.Minute:
				return http.StatusTooManyRequests, ""
			default:
				return http.StatusOK, expired
			}
		})

		time.Sleep(5 * time.Minute)
		for !isHealthy.Load() && time.Since(began) < time.Hour {
			time.Sleep(time.Second)
			synctest.Wait()
		}
		if !isHealthy.Load() || lists.Load() != 2 {
			t.Errorf("healthy: %t, after %d lists; want a recovery with the second", isHealthy.Load(), lists.Load())
		}
	})
}

func TestAServerThatExpiresEveryWatchIsAFailureAndGetsFewLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lists atomic.Int32
		isHealthy := watchScript(t, func(bool) (int, string) {
			lists.Add(1)
			return http.StatusOK, endOfList + expired
		})

		time.Sleep(time.Minute)
		synctest.Wait()
		if isHealthy.Load() || lists.Load() > 10 {
			t.Errorf("healthy: %t, after %d lists; want a failure and at most 10", isHealthy.Load(), lists.Load())
		}
	})
}

func TestOneFailedWatchIsFollowedByAListUnlessTheServerThrottles(t *testing.T) {
	for status, want := range map[int]int32{
		http.StatusOK: 1, http.StatusTooManyRequests: 1, http.StatusServiceUnavailable: 2, http.StatusForbidden: 2,
	} {
		synctest.Test(t, func(t *testing.T) {
			var requests, lists atomic.Int32
			isHealthy := watchScript(t, func(isList bool) (int, string) {
				if isList {
					lists.Add(1)
				}
				if requests.Add(1) == 2 {
					return status, ""
				}
				return http.StatusOK, endOfList
			})

			time.Sleep(10 * time.Minute)
			if !isHealthy.Load() || lists.Load() != want {
				t.Errorf("status %d: healthy: %t, after %d lists; want %d", status, isHealthy.Load(), lists.Load(), want)
			}
		})
	}
}
