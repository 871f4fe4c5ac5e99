//go:build linux

package deployments

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"
)

// A nameServer is like Docker's. It resolves each name to the addresses of the running containers.
type nameServer struct {
	address string
	listed  sync.Map // the keys are IP addresses
}

func startNameServer(t *testing.T) *nameServer {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	s := &nameServer{address: conn.LocalAddr().String()}
	go (&dns.Server{PacketConn: conn, Handler: s}).ActivateAndServe()
	return s
}

func (s *nameServer) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	response := new(dns.Msg).SetReply(query)
	response.Authoritative = true
	if q := query.Question[0]; q.Qtype == dns.TypeA {
		header := dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass, Ttl: 600}
		for ip := range s.listed.Range {
			response.Answer = append(response.Answer, &dns.A{Hdr: header, A: net.ParseIP(ip.(string))})
		}
	}
	_ = w.WriteMsg(response) // the sidecar asks again
}

// source returns the keys with which a DNS source finds the instances of a world.
func (s *nameServer) source(w *world) settings {
	return settings{"nameservers": []string{s.address}, "port": w.sidecarPort}
}

// The conditions of a pod in a Service with publishNotReadyAddresses.
const (
	podStarts     = `{"ready":true,"serving":false}`
	podIsReady    = `{"ready":true,"serving":true}`
	podTerminates = `{"ready":true,"serving":true,"terminating":true}`
	podIsDeleted  = ""
)

// An apiServer answers each request with a watch of one endpoint slice.
type apiServer struct {
	kubeconfig string

	mu      sync.Mutex // guards the rest
	pods    map[*instance]string
	version int
	changed chan struct{} // it is closed and replaced at each change
}

func startAPIServer(w *world) *apiServer {
	w.t.Helper()
	s := &apiServer{kubeconfig: w.path("kubeconfig"), pods: map[*instance]string{}, changed: make(chan struct{})}
	server := httptest.NewServer(s)
	w.t.Cleanup(server.Close)
	config := "clusters: [{name: c, cluster: {server: " + server.URL + "}}]\n" +
		"contexts: [{name: c, context: {cluster: c, namespace: shop}}]\ncurrent-context: c"
	must(w.t, os.WriteFile(s.kubeconfig, []byte(config), 0o600))
	return s
}

func (s *apiServer) set(pod *instance, conditions string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pods[pod] = conditions
	s.version++
	close(s.changed)
	s.changed = make(chan struct{})
}

const sliceEvent = `{"type":%q,"object":{"apiVersion":"discovery.k8s.io/v1","kind":"EndpointSlice",%s}}` + "\n"

// event returns the present slice, its version, and the channel for its next change.
func (s *apiServer) event() (text string, version int, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	const endpoint = `{"addresses":[%q],"conditions":%s,"targetRef":{"kind":"Pod","name":%q,"uid":%[3]q}}`
	var endpoints []string
	for pod, conditions := range s.pods {
		if conditions != podIsDeleted {
			endpoints = append(endpoints, fmt.Sprintf(endpoint, pod.ip, conditions, pod.name))
		}
	}
	const slice = `"metadata":{"name":"s","namespace":"shop","resourceVersion":"%d"},"addressType":"IPv4","endpoints":[%s]`
	return fmt.Sprintf(sliceEvent, "MODIFIED", fmt.Sprintf(slice, s.version, strings.Join(endpoints, ","))),
		s.version, s.changed
}

func (s *apiServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	const endOfList = `"metadata":{"resourceVersion":"%d","annotations":{"k8s.io/initial-events-end":"true"}}`
	text, version, changed := s.event()
	text += fmt.Sprintf(sliceEvent, "BOOKMARK", fmt.Sprintf(endOfList, version))
	for {
		_, _ = io.WriteString(w, text) // after an error, the context ends
		_ = http.NewResponseController(w).Flush()
		select {
		case <-r.Context().Done():
			return
		case <-changed:
			text, _, changed = s.event()
		}
	}
}
