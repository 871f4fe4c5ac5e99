package kubernetes

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/watch"
)

// server is an API server with the functions that this package uses: lists, watches with bookmarks and streamed lists, protobuf,
// label selectors, status 410, reviews of permissions, and errors.
type server struct {
	*httptest.Server
	t *testing.T

	mu        sync.Mutex // guards the rest
	changed   chan struct{}
	version   int
	objects   map[string]runtime.Object // by namespace/name
	history   []change
	compacted int  // changes up to this version have been deleted
	cuts      int  // watches that began before the last cut end
	streams   int  // open watches
	noStream  bool // reject streamed lists, as before Kubernetes 1.32
	oldEtcd   bool // begin streamed lists, and end them with an error
	fault     func(r *http.Request) (code int, reason metav1.StatusReason)
	log       []string // requests: "list 0", "watch 12", "stream 12"
}

type change struct {
	version int
	typ     watch.EventType
	object  runtime.Object
}

var testScheme = func() *runtime.Scheme {
	s := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{
		discoveryv1.AddToScheme, corev1.AddToScheme, authorizationv1.AddToScheme, authenticationv1.AddToScheme,
	} {
		if err := add(s); err != nil {
			panic(err)
		}
	}
	return s
}()

func newServer(t *testing.T) *server {
	t.Helper()
	s := &server{t: t, changed: make(chan struct{}), version: 10, objects: map[string]runtime.Object{}}
	s.Server = httptest.NewServer(s)
	t.Cleanup(func() {
		s.change(func() { s.cuts++ })
		s.Close()
	})
	return s
}

// change calls f with the lock and notifies the watches.
func (s *server) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	close(s.changed)
	s.changed = make(chan struct{})
}

// apply creates or changes objects.
func (s *server) apply(objs ...runtime.Object) {
	s.change(func() {
		for _, o := range objs {
			s.version++
			m := accessor(o)
			m.SetResourceVersion(strconv.Itoa(s.version))
			name := m.GetNamespace() + "/" + m.GetName()
			typ := watch.Modified
			if s.objects[name] == nil {
				typ = watch.Added
			}
			s.objects[name] = o.DeepCopyObject()
			s.history = append(s.history, change{s.version, typ, o.DeepCopyObject()})
		}
	})
}

func (s *server) remove(names ...string) {
	s.change(func() {
		for _, name := range names {
			if o := s.objects[name]; o != nil {
				s.version++
				accessor(o).SetResourceVersion(strconv.Itoa(s.version))
				s.history = append(s.history, change{s.version, watch.Deleted, o})
				delete(s.objects, name)
			}
		}
	})
}

// serveAt serves on another address too. After stop, that address refuses connections.
func (s *server) serveAt(addr string) (stop func()) {
	listener, err := new(net.ListenConfig).Listen(s.t.Context(), "tcp", addr)
	if err != nil {
		s.t.Fatal(err)
	}
	front := &http.Server{Handler: s, ReadHeaderTimeout: requestTimeout}
	go front.Serve(listener)
	return func() { _ = front.Close() }
}

// restore returns to an earlier version without objects, as if etcd had been restored from a backup.
func (s *server) restore(version int) {
	s.change(func() {
		s.version = version
		s.history = nil
		clear(s.objects)
	})
}

// cut ends all watches.
func (s *server) cut() { s.change(func() { s.cuts++ }) }

// compact deletes all changes, so that a watch from an earlier version gets status 410.
func (s *server) compact() {
	s.change(func() {
		s.version += 1000
		s.compacted, s.history = s.version-1, nil
		s.cuts++
	})
}

// fail ends the watches and makes all requests fail. nil ends the failure.
func (s *server) fail(how func(*http.Request) (int, metav1.StatusReason)) {
	s.change(func() {
		s.fault = how
		s.cuts++
	})
}

// hang ends the watches, and delays all responses until mend is called.
func (s *server) hang(asked func()) (mend func()) {
	mended := make(chan struct{})
	s.fail(func(r *http.Request) (int, metav1.StatusReason) {
		asked()
		select {
		case <-mended:
		case <-r.Context().Done():
		}
		return 0, ""
	})
	return func() { close(mended) }
}

func always(code int, reason metav1.StatusReason) func(*http.Request) (int, metav1.StatusReason) {
	return func(*http.Request) (int, metav1.StatusReason) { return code, reason }
}

func (s *server) requests() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.log)
}

func (s *server) watches() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.streams
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPost {
		s.review(w, r)
		return
	}
	q := r.URL.Query()
	s.mu.Lock()
	fault := s.fault
	version, _ := strconv.Atoi(q.Get("resourceVersion"))
	streamed := q.Get("sendInitialEvents") == "true"
	switch {
	case streamed:
		s.log = append(s.log, "stream "+q.Get("resourceVersion"))
	case q.Get("watch") != "":
		s.log = append(s.log, "watch "+q.Get("resourceVersion"))
	default:
		s.log = append(s.log, "list "+q.Get("resourceVersion"))
	}
	noStream, gone := s.noStream, q.Get("watch") != "" && version > 0 && version < s.compacted
	s.mu.Unlock()
	if fault != nil {
		if code, reason := fault(r); code != 0 {
			s.status(w, code, reason, `User "system:serviceaccount:shop:cart" cannot list resource "endpointslices"`)
			return
		}
	}
	if !strings.Contains(r.Header.Get("Accept"), "protobuf") {
		s.t.Errorf("%s: Accept is %q, want protobuf", r.URL, r.Header.Get("Accept"))
	}
	switch {
	case streamed && noStream:
		s.status(w, http.StatusUnprocessableEntity, metav1.StatusReasonInvalid, "sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled")
	case gone:
		s.status(w, http.StatusGone, metav1.StatusReasonExpired, "too old resource version")
	case q.Get("watch") != "":
		if q.Get("allowWatchBookmarks") != "true" {
			s.t.Error("a watch does not allow bookmarks")
		}
		s.watch(w, r, version, streamed)
	default:
		s.list(w, r)
	}
}

// review grants the permissions to get and list.
func (s *server) review(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		s.t.Error(err)
	}
	o, _, err := protobuf.NewSerializer(testScheme, testScheme).Decode(body, nil, nil)
	if err != nil {
		s.t.Error(err)
	}
	switch review := o.(type) {
	case *authorizationv1.SelfSubjectAccessReview:
		review.Status.Allowed = review.Spec.ResourceAttributes.Verb != "watch"
	case *authenticationv1.SelfSubjectReview:
		review.Status.UserInfo.Username = "system:serviceaccount:shop:cart"
	}
	w.Header().Set("Content-Type", runtime.ContentTypeProtobuf)
	w.WriteHeader(http.StatusCreated)
	_, _ = w.Write(s.encode(o))
}

func (s *server) status(w http.ResponseWriter, code int, reason metav1.StatusReason, text string) {
	w.Header().Set("Content-Type", runtime.ContentTypeProtobuf)
	w.WriteHeader(code)
	_, _ = w.Write(s.encode(&metav1.Status{
		APIVersion: "v1", Kind: "Status", Status: metav1.StatusFailure,
		Code: int32(code), Reason: reason, Message: text,
	}))
}

// selected returns the objects that a request selects. It needs mu.
func (s *server) selected(r *http.Request) []runtime.Object {
	var list []runtime.Object
	for _, name := range slices.Sorted(maps.Keys(s.objects)) {
		if selects(r, s.objects[name]) {
			list = append(list, s.objects[name])
		}
	}
	return list
}

func selects(r *http.Request, o runtime.Object) bool {
	m := accessor(o)
	sel, err := labels.Parse(r.URL.Query().Get("labelSelector"))
	if err != nil {
		panic(err)
	}
	resource := EndpointSlices
	if _, isPod := o.(*corev1.Pod); isPod {
		resource = Pods
	}
	path := "/" + resource
	if parts := strings.Split(r.URL.Path, "/namespaces/"); len(parts) == 2 {
		path = "/namespaces/" + m.GetNamespace() + path
	}
	return strings.HasSuffix(r.URL.Path, path) && sel.Matches(labels.Set(m.GetLabels()))
}

func (s *server) list(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	var list runtime.Object = &discoveryv1.EndpointSliceList{ResourceVersion: strconv.Itoa(s.version)}
	if strings.HasSuffix(r.URL.Path, "/"+Pods) {
		list = &corev1.PodList{ResourceVersion: strconv.Itoa(s.version)}
	}
	if err := meta.SetList(list, s.selected(r)); err != nil {
		panic(err)
	}
	s.mu.Unlock()
	w.Header().Set("Content-Type", runtime.ContentTypeProtobuf)
	_, _ = w.Write(s.encode(list))
}

// watch sends the changes after a version. If streamed is set, it first sends all objects.
func (s *server) watch(w http.ResponseWriter, r *http.Request, version int, streamed bool) {
	w.Header().Set("Content-Type", runtime.ContentTypeProtobuf+";stream=watch")
	frames := protobuf.LengthDelimitedFramer.NewFrameWriter(w)
	send := func(typ watch.EventType, o runtime.Object) {
		event := &metav1.WatchEvent{Type: string(typ), Object: runtime.RawExtension{Raw: s.encode(o)}}
		data, err := event.Marshal()
		if err != nil {
			panic(err)
		}
		_, _ = frames.Write(data) // the client can have closed the connection
	}
	s.mu.Lock()
	cut := s.cuts
	s.streams++
	switch {
	case streamed && s.oldEtcd:
		send(watch.Error, &metav1.Status{
			Status: metav1.StatusFailure, Code: http.StatusInternalServerError, Reason: metav1.StatusReasonInternalError,
			Message: "a watch stream was requested by the client but the required storage feature RequestWatchProgress is disabled",
		})
		s.streams--
		s.mu.Unlock()
		return
	case streamed:
		for _, o := range s.selected(r) {
			send(watch.Added, o)
		}
		version = s.version
		send(watch.Bookmark, s.bookmark(r, version, true))
	}
	for s.cuts == cut {
		last := version
		for _, c := range s.history {
			if c.version > version && selects(r, c.object) {
				send(c.typ, c.object)
				last = c.version
			}
		}
		if s.version > last { // only other objects have changed
			send(watch.Bookmark, s.bookmark(r, s.version, false))
		}
		version = max(version, s.version) // the real server accepts a future version, and sends nothing until then
		changed := s.changed
		s.mu.Unlock()
		http.NewResponseController(w).Flush()
		select {
		case <-r.Context().Done():
		case <-changed:
		}
		s.mu.Lock()
		if r.Context().Err() != nil {
			break
		}
	}
	s.streams--
	s.mu.Unlock()
}

func (s *server) bookmark(r *http.Request, version int, end bool) runtime.Object {
	var o runtime.Object = &discoveryv1.EndpointSlice{}
	if strings.HasSuffix(r.URL.Path, "/"+Pods) {
		o = &corev1.Pod{}
	}
	m := accessor(o)
	m.SetResourceVersion(strconv.Itoa(version))
	if end {
		m.SetAnnotations(map[string]string{metav1.InitialEventsAnnotationKey: "true"})
	}
	return o
}

func (s *server) encode(o runtime.Object) []byte {
	if gvks, _, err := testScheme.ObjectKinds(o); err == nil {
		o.GetObjectKind().SetGroupVersionKind(gvks[0])
	}
	var b bytes.Buffer
	if err := protobuf.NewSerializer(testScheme, testScheme).Encode(o, &b); err != nil {
		panic(err)
	}
	return b.Bytes()
}

func accessor(o runtime.Object) metav1.Object {
	m, err := meta.Accessor(o)
	if err != nil {
		panic(err)
	}
	return m
}

// kubeconfig returns the path of a kubeconfig for the server.
func (s *server) kubeconfig() string { return writeKubeconfig(s.t, "server: "+s.URL, "token: sesame") }

func writeKubeconfig(t *testing.T, cluster, user string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	text := fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: x,
 clusters: [{name: c, cluster: {%s}}], users: [{name: u, user: {%s}}],
 contexts: [{name: x, context: {cluster: c, user: u, namespace: shop}}]}`, cluster, user)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
