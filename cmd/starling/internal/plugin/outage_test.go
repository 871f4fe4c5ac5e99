package plugin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/net/websocket"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/yaml"
)

// A cluster is an API server with the release starling in the namespace shop. The name of a pod sets how exec
// behaves: it is refused, dropped, hangs, uses SPDY, is killed, never ends, or breaks after the command has begun.
type cluster struct {
	t     *testing.T
	pods  []corev1.Pod
	nodes map[string]string // the condition Ready by name; other nodes are forbidden
	user  string            // in the kubeconfig
	out   io.Writer         // replaces standard output

	interrupt context.Context // ends the command as Ctrl-C does; it can be nil

	outputs map[string]string // replaces the output of commands
	lists   map[string]string // JSON by resource; other resources are forbidden

	mu      sync.Mutex // guards the rest
	execs   []string   // "METHOD POD COMMAND"
	headers []http.Header
}

const carrying = `{initContainers: [{name: starling, image: new}], volumes: [{name: starling-config, projected: {sources: [
  {downwardAPI: {items: [{path: config.yaml}]}}, {configMap: {name: starling}}]}}]}`

// add adds a Ready pod of the Deployment cart that is newer than all others.
func (c *cluster) add(name, node string, changes ...func(*corev1.Pod)) {
	var pod corev1.Pod
	text := fmt.Sprintf(`metadata: {name: %s, labels: {%s: starling, pod-template-hash: h}, annotations: {%s: now},
  ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: cart-h, controller: true}]}
spec: %s
status: {conditions: [{type: Ready, status: "True"}], containerStatuses: [{name: app, ready: true}],
  initContainerStatuses: [{name: starling, ready: true, state: {running: {}}}]}`,
		name, clusterLabel, configAnnotation, carrying)
	if err := yaml.Unmarshal([]byte(text), &pod); err != nil {
		c.t.Fatal(err)
	}
	pod.Spec.NodeName, pod.CreationTimestamp = node, metav1.Unix(int64(len(c.pods)+1), 0)
	for _, change := range changes {
		change(&pod)
	}
	c.pods = append(c.pods, pod)
}

func notReady(pod *corev1.Pod)    { pod.Status.Conditions[0].Status = corev1.ConditionFalse }
func appNotReady(pod *corev1.Pod) { pod.Status.ContainerStatuses[0].Ready = false }
func deleted(pod *corev1.Pod)     { pod.DeletionTimestamp = &metav1.Time{Time: time.Now().Add(-time.Hour)} }

// unlabeled makes a pod one of an earlier revision of a Deployment, without Starling.
func unlabeled(deployment string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Labels, pod.OwnerReferences[0].Name = map[string]string{"pod-template-hash": "g"}, deployment+"-g"
		pod.Spec.InitContainers, pod.Status.InitContainerStatuses = nil, nil
	}
}

func (c *cluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	c.headers = append(c.headers, r.Header)
	c.mu.Unlock()
	var body any
	switch dir, last := path.Split(r.URL.Path); {
	case last == "exec":
		c.exec(w, r, path.Base(dir))
		return
	case last == "portforward":
		servePortForward(w, r)
		return
	case c.lists[last] != "":
		body = json.RawMessage(c.lists[last])
	case last == "pods":
		body = corev1.PodList{Items: slices.DeleteFunc(slices.Clone(c.pods), func(pod corev1.Pod) bool {
			return r.FormValue("labelSelector") != "" && pod.Labels[clusterLabel] == ""
		})}
	case last == "configmaps":
		definition := fmt.Sprintf("metadata: {labels: {%s: starling}, annotations: {%s: now}}\nspec: %s",
			clusterLabel, configAnnotation, carrying)
		body = corev1.ConfigMapList{Items: []corev1.ConfigMap{
			{Name: "starling", Data: map[string]string{"pod.yaml": definition}},
		}}
	case dir == "/api/v1/nodes/" && c.nodes[last] != "":
		ready := corev1.NodeCondition{Type: corev1.NodeReady, Status: corev1.ConditionStatus(c.nodes[last])}
		body = corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{ready}}}
	default:
		http.Error(w, "forbidden", http.StatusForbidden)
		return
	}
	if err := json.NewEncoder(w).Encode(body); err != nil {
		c.t.Error(err)
	}
}

func (c *cluster) exec(w http.ResponseWriter, r *http.Request, pod string) {
	command := r.URL.Query()["command"][1]
	c.mu.Lock()
	c.execs = append(c.execs, r.Method+" "+pod+" "+command)
	c.mu.Unlock()
	switch {
	case strings.HasPrefix(pod, "refuses"):
		http.Error(w, "error dialing backend", http.StatusInternalServerError)
		return
	case strings.HasPrefix(pod, "drops") && command != "status":
		if r.Method == http.MethodPost {
			panic(http.ErrAbortHandler)
		}
		http.Error(w, "no WebSockets", http.StatusBadRequest)
		return
	case strings.HasPrefix(pod, "spdy"):
		serveSPDY(w, r, pod == "spdy-cut" && command != "status")
		return
	case strings.HasPrefix(pod, "hangs"):
		<-c.t.Context().Done()
		return
	}
	output := cmp.Or(c.outputs[command], map[string]string{
		"check":     "{\"data\": [{\"what\": \"w\", \"fix\": \"run `starling drain --undo` or `starling ping`\"}]}",
		"multicall": "{}",
	}[command], "ran in "+pod)
	websocket.Server{Handler: func(conn *websocket.Conn) {
		defer conn.Close()
		status := `{"status": "Success"}`
		if strings.HasPrefix(pod, "breaks") && command != "status" {
			status = `{"status": "Failure", "message": "connection lost"}`
		}
		if pod == "killed" && command != "status" {
			status = `{"status": "Failure", "reason": "NonZeroExitCode",
				"details": {"causes": [{"reason": "ExitCode", "message": "137"}]}}`
		}
		_ = websocket.Message.Send(conn, []byte("\x01"+output))
		if pod == "endless" && command != "status" {
			<-c.t.Context().Done()
		}
		if pod == "closes" && command != "status" {
			return
		}
		_ = websocket.Message.Send(conn, []byte("\x03"+status))
	}}.ServeHTTP(w, r)
}

// run runs the plugin, and returns its output and its error.
func (c *cluster) run(line string) string {
	server := httptest.NewTLSServer(c) // client-go sends credentials only with TLS
	c.t.Cleanup(server.Close)
	config := filepath.Join(c.t.TempDir(), "config")
	text := "clusters: [{name: c, cluster: {insecure-skip-tls-verify: true, server: " + server.URL + "}}]\n" +
		"users: [{name: u, user: {" + cmp.Or(c.user, "token: t") + "}}]\n" +
		"contexts: [{name: c, context: {cluster: c, user: u, namespace: shop}}]\ncurrent-context: c"
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.t.Setenv("KUBECONFIG", config)
	var out bytes.Buffer
	root := &cobra.Command{SilenceUsage: true}
	Configure(root, strings.Fields(line), Commands{})
	root.SetArgs(strings.Fields(line))
	root.SetIn(io.MultiReader())
	root.SetOut(struct{ io.Writer }{&out}) // without ReadFrom, which two streams cannot share
	root.SetErr(struct{ io.Writer }{&out})
	if c.out != nil {
		root.SetOut(c.out)
	}
	_ = root.ExecuteContext(cmp.Or(c.interrupt, c.t.Context())) // it prints the error
	return out.String()
}

func (c *cluster) wantOutput(line string, words ...string) string {
	c.t.Helper()
	out := c.run(line)
	for _, word := range words {
		if !strings.Contains(out, word) {
			c.t.Errorf("%s: %q is missing in:\n%s", line, word, out)
		}
	}
	return out
}

// count returns the number of requests for exec that end with a text.
func (c *cluster) count(suffix string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(c.execs), func(e string) bool { return !strings.HasSuffix(e, suffix) }))
}

func TestReadyPodsOnDifferentNodesAreTriedFirst(t *testing.T) {
	c := &cluster{t: t}
	c.add("b1", "b")
	c.add("a1", "a")
	c.add("a2", "a")
	c.add("starting", "c", notReady, appNotReady)
	c.add("dead", "d", notReady)
	c.add("terminating", "e", deleted)
	var pods []*corev1.Pod
	for i := range c.pods {
		pods = append(pods, &c.pods[i])
	}
	if got, want := (&plugin{}).candidates(pods), strings.Fields("a2 b1 a1 starting dead"); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestACommandRunsInAnotherPodIfOneFails(t *testing.T) {
	c := &cluster{t: t}
	c.add("works", "a")
	c.add("hangs", "b")
	c.add("refuses", "c")
	c.wantOutput("members --request-timeout 2m", "the pod refuses does not respond", "ran in works")
	if c.count(" members") != 1 || c.count("POST refuses status") != 1 {
		t.Errorf("want one run of the command, and SPDY after WebSockets were refused: %v", c.execs)
	}
}

func TestACommandThatHasBegunIsNotRepeated(t *testing.T) {
	c := &cluster{t: t}
	c.add("breaks-1", "a")
	c.add("breaks-2", "b")
	c.wantOutput("multicall m", "connection lost")
	if c.count(" multicall") != 1 {
		t.Errorf("want one run of the command: %v", c.execs)
	}
}

func TestTheErrorNamesThePodsThatFailed(t *testing.T) {
	c := &cluster{t: t}
	c.add("refuses-1", "a")
	c.add("refuses-2", "b")
	c.wantOutput("members", "pod refuses-2", "error dialing backend", "failed too: refuses-1")
	c.wantOutput("members --pod hangs --request-timeout 100ms", "the pod hangs did not respond within 100ms")
	c.wantOutput("members --request-timeout soon", "invalid value \"soon\" for --request-timeout")
	c.wantOutput("drain", "select it with --pod")
	c.wantOutput("fault clear", "select it with --pod")
}

func TestTheCredentialsOfKubectlReachEveryRequest(t *testing.T) {
	claims := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"exp": %d}`, time.Now().Add(time.Hour).Unix()))
	token := "e30." + claims + ".e30"
	c := &cluster{t: t, user: "auth-provider: {name: oidc, config: " +
		"{idp-issuer-url: 'https://127.0.0.1:1', client-id: a, id-token: " + token + "}}"}
	c.add("works", "a")
	c.wantOutput("--as jo members --as-group a --as-group b --cache-dir x -v 0 --request-timeout 60", "ran in works")
	for _, h := range c.headers {
		got := fmt.Sprint(h["Authorization"], h["Impersonate-User"], h["Impersonate-Group"])
		if want := "[Bearer " + token + "] [jo] [a b]"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestCheckNamesThePodsOnDeadNodes(t *testing.T) {
	gated := func(pod *corev1.Pod) {
		pod.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: "balancer"}}
	}
	for want, nodes := range map[string]map[string]string{
		"ghost, evicted: on the node b":           nil,
		"ghost, evicted, starting: on the node b": {"a": "True", "b": "Unknown"},
	} {
		c := &cluster{t: t, nodes: nodes}
		c.add("works", "a")
		c.add("gated", "a", notReady, gated)
		c.add("ghost", "b", notReady)
		c.add("evicted", "b", notReady, deleted)
		c.add("starting", "b", notReady, appNotReady)
		out := c.wantOutput("check", want, "kubectl describe node b", "exit code 6")
		if strings.Contains(out, "gated") {
			t.Errorf("a pod that waits for a readiness gate is reported:\n%s", out)
		}
	}
}

func TestCheckNamesReadyPodsWithoutTheLabelInAWorkloadWithMembers(t *testing.T) {
	c := &cluster{t: t}
	c.add("works", "a")
	c.add("overlooked", "a", unlabeled("cart"))
	c.add("ignored-1", "a", unlabeled("cart"), notReady)
	c.add("ignored-2", "a", unlabeled("cart"), deleted)
	c.add("ignored-3", "a", unlabeled("cart-db"))
	out := c.wantOutput("check", "overlooked: serves users without the label", "kubectl starling inject deployment/cart")
	if strings.Contains(out, "ignored") {
		t.Errorf("other pods are reported:\n%s", out)
	}
}

func TestCheckComparesTheConfigurationThatAPodCarries(t *testing.T) {
	c := &cluster{t: t}
	c.add("works", "a")
	c.add("earlier", "a", func(pod *corev1.Pod) { pod.Annotations[configAnnotation] = "before" })
	if out := c.wantOutput("check", " earlier: old configuration"); strings.Contains(out, "works") {
		t.Errorf("a current pod is reported:\n%s", out)
	}
}

func TestHintsAreCommandsOfThePluginWithTheUserButNoSecret(t *testing.T) {
	c := &cluster{t: t}
	c.add("works", "a")
	const flags = " -n shop --as jo --as-group a --as-group b`"
	c.wantOutput("check --as jo --as-group a --as-group b --token secret",
		"`kubectl starling drain --undo --pod works"+flags, "`kubectl starling ping"+flags)
}

func TestThePluginRepeatsNoSecretOfItsCommandLine(t *testing.T) {
	c := &cluster{t: t}
	c.add("drops", "a")
	out := c.wantOutput("multicall m hush --header Key:hush", "error sending request")

	n := &namespace{name: "shop", plugin: &plugin{root: &cobra.Command{}}}
	n.addFlags(n.root.PersistentFlags())
	line := []string{"--token", "hush", "--password", "hush", "--proxy-url", "http://me:hush@proxy"}
	if err := n.root.PersistentFlags().Parse(line); err != nil {
		t.Fatal(err)
	}
	out += n.flags() // for hints
	if strings.Contains(out, "hush") || !strings.Contains(out, "@proxy") {
		t.Errorf("want no secret, and the proxy, in:\n%s", out)
	}
}
