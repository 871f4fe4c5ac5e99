package plugin

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/starlingmesh/starling/cmd/starling/internal/cli"
)

// These tests need no Kubernetes. Those in tests/e2e/kube/cluster run each command against a real one.

func TestTheSidecarGetsTheCommandLineWithoutTheFlagsOfThePlugin(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("f", []byte("data"), 0o600); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"-n shop multicall --pod a m @f -ojson":              "[multicall --output=json -- m @-] data",
		"multicall m --tag a=b --tag c=d":                    "[multicall --tag=a=b --tag=c=d -- m] ",
		"call --key k m @f --json":                           "[call --key=k --json=true -- m @-] data",
		"multicall @m -- -x":                                 "[multicall -- @m -x] ",
		"state --context k put b @k v --sibling-context abc": "[state put --context=abc -- b @k v] ",
		"state restore f":                                    "[state restore -- /dev/stdin] data",
		"multicall m @missing":                               "no such file",
		"state put b k v --hold":                             "unknown flag",
	} {
		p, root, got := &plugin{line: strings.Fields(line)}, &cobra.Command{SilenceErrors: true, SilenceUsage: true}, ""
		root.PersistentFlags().StringP("namespace", "n", "", "")
		root.PersistentFlags().String("context", "", "")
		root.AddCommand(cli.Call(), cli.Multicall(), cli.State())
		for _, c := range root.Commands() {
			p.makeRemote(c)
		}
		c, _, _ := root.Find(p.line)
		c.RunE = func(c *cobra.Command, args []string) error {
			remote, stdin, err := p.remoteLine(c, args)
			if got = fmt.Sprint(remote, " "); stdin != nil {
				data, _ := io.ReadAll(stdin)
				got += string(data)
			}
			return err
		}
		root.SetArgs(p.line)
		if err := root.Execute(); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

// spec returns the specification of a pod with a sidecar.
func spec(image, configMap string) string {
	return `{initContainers: [{name: starling, image: ` + image + `}],
  volumes: [{name: starling-config, projected: {sources: [{configMap: {name: ` + configMap + `}}]}}]}`
}

// runCheck runs the check against an API server with one pod and its workload.
func runCheck(t *testing.T, autoInject bool, owner, pod, workload string) string {
	t.Helper()
	definition := strconv.Quote("metadata: {labels: {" + clusterLabel + ": starling}}\n" +
		"spec: " + spec("new", "starling-config-2"))
	metadata := "{name: p, labels: {" + clusterLabel + ": starling, pod-template-hash: h}, " +
		"ownerReferences: [" + owner + "]}"
	objects := map[string]string{
		"/api/v1/namespaces/shop/configmaps": fmt.Sprintf(`items: [{metadata: {name: starling, annotations: {%s: "%t"}},
  data: {config.yaml: a, newest.yaml: b, pod.yaml: %s}}]`, autoInjectAnnotation, autoInject, definition),
		"/api/v1/namespaces/shop/pods":                    "items: [{metadata: " + metadata + ", " + pod + "}]",
		"/apis/apps/v1/namespaces/shop/deployments/cart":  "spec: {" + workload + "}",
		"/apis/apps/v1/namespaces/shop/statefulsets/cart": "spec: {" + workload + "}",
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text, err := yaml.ToJSON([]byte(objects[r.URL.Path]))
		if err != nil {
			t.Error(err)
		}
		_, _ = w.Write(text)
	}))
	defer server.Close()
	config := filepath.Join(t.TempDir(), "config")
	text := "clusters: [{name: c, cluster: {server: " + server.URL + "}}]\n" +
		"contexts: [{name: a;b, context: {cluster: c, namespace: shop}}]"
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KUBECONFIG", config)
	var out bytes.Buffer
	root, line := &cobra.Command{SilenceUsage: true}, []string{"check", "--context", "a;b"}
	Configure(root, line, Commands{})
	root.SetArgs(line)
	root.SetOut(&out)
	root.SetErr(&out)
	if root.Execute() == nil {
		t.Error("the check has passed")
	}
	return out.String()
}

func TestCheckPrintsTheRepairThatFitsThePod(t *testing.T) {
	const (
		deployment = "{apiVersion: apps/v1, kind: ReplicaSet, name: cart-h, controller: true}"
		set        = "{apiVersion: apps/v1, kind: StatefulSet, name: cart, controller: true}"
		job        = "{apiVersion: batch/v1, kind: Job, name: cart, controller: true}"
		inject     = "kubectl starling inject deployment/cart --release starling -n shop --context 'a;b'"
		crashed    = ", status: {initContainerStatuses: [{name: starling, " +
			"lastState: {terminated: {exitCode: 137, reason: OOMKilled}}}]}"
	)
	none, old, current := "spec: {}", "spec: "+spec("old", "starling-config-1"), "spec: "+spec("new", "starling-config-2")
	stale, shared := "spec: "+spec("new", "starling-config-1"), "spec: "+spec("new", "starling")
	for _, c := range []struct {
		autoInject                      bool
		owner, pod, template, saw, hint string
	}{
		{false, deployment, none, none, "no sidecar", inject},
		{true, deployment, none, none, "no sidecar", "kubectl rollout restart deployment/cart"},
		{true, deployment, old, none, "old image old, not new", "kubectl rollout restart deployment/cart"},
		{true, deployment, old, old, "old image", inject},
		{false, deployment, stale, stale, "old configuration", inject},
		{false, deployment, shared, shared, "old configuration", inject},
		{false, deployment, old, current, "old image", "kubectl rollout status deployment/cart"},
		{false, set, old, current + "}, updateStrategy: {type: OnDelete", "old image", "kubectl delete pod p "},
		{true, job, old, none, "old image", "kubectl delete pod p "},
		{false, "", old, none, "old image", "kubectl get pod p -o yaml"},
		{false, deployment, current + crashed, current, "exited with code 137 (OOMKilled)", "kubectl logs p -c starling"},
	} {
		out := runCheck(t, c.autoInject, c.owner, c.pod, "template: {"+c.template+"}")
		if !strings.Contains(out, "p: "+c.saw) || !strings.Contains(out, "hint: "+c.hint) {
			t.Errorf("want %q and %q in:\n%s", c.saw, c.hint, out)
		}
	}
}

func TestAPodIsComparedByItsChecksumAndItsSecrets(t *testing.T) {
	pod := func(config, definition, secret string) *corev1.PodTemplateSpec {
		var p corev1.PodTemplateSpec
		spec := strings.Replace(carrying, "{configMap:", "{secret: {name: "+secret+"}}, {configMap:", 1)
		if err := yaml.Unmarshal([]byte(spec), &p.Spec); err != nil {
			t.Fatal(err)
		}
		p.Annotations = map[string]string{configAnnotation: config, definitionAnnotation: definition}
		return &p
	}
	current := pod("c", "d", "key")
	changedByTheCluster := pod("c", "d", "key")
	changedByTheCluster.Spec.InitContainers[0].Env = []corev1.EnvVar{{Name: "FROM_A_WEBHOOK"}}
	for name, c := range map[string]struct {
		release, pod *corev1.PodTemplateSpec
		want         string
	}{
		"a live pod":                     {current, changedByTheCluster, ""},
		"other values":                   {current, pod("c", "earlier", "key"), "old pod definition"},
		"without annotations":            {current, pod("", "", "key"), ""},
		"without them, and a new Secret": {current, pod("", "", "earlier"), "old Secrets, without key"},
	} {
		r := &release{ConfigMap: &corev1.ConfigMap{}, pod: *c.release}
		if _, why := r.compare(c.pod); !strings.HasPrefix(why, c.want) || (why == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, why, c.want)
		}
	}
}
