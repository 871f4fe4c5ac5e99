package charttest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/starlingmesh/starling/rpc/roll"
	"github.com/starlingmesh/starling/strategies/dns"
	"github.com/starlingmesh/starling/strategies/gossip"
	"github.com/starlingmesh/starling/strategies/kubernetes"
	"github.com/starlingmesh/starling/strategies/static"
)

// TestTheServiceTellsOfPodsBeforeTheyAreReady checks that sidecars can discover each other while they wait to become ready.
func TestTheServiceTellsOfPodsBeforeTheyAreReady(t *testing.T) {
	eachExample(t, func(t *testing.T, _ string, files map[string]string, _ string) {
		s := one[*corev1.Service](t, withoutGateway(objects(t, files))).Spec
		if s.ClusterIP != corev1.ClusterIPNone || !s.PublishNotReadyAddresses || s.Ports[0].Name != "starling" {
			t.Errorf("got %+v", s)
		}
	})
}

// TestTheSourceAsksForWhatThereIs checks that each strategy uses the existing Service, port and pod labels.
func TestTheSourceAsksForWhatThereIs(t *testing.T) {
	eachExample(t, func(t *testing.T, name string, files map[string]string, _ string) {
		list := objects(t, files)
		service := one[*corev1.Service](t, withoutGateway(list))
		for _, s := range readConfig(t, list).Discovery.Sources {
			switch o := s.Options.(type) {
			case *kubernetes.Config:
				label := "starlingmesh.github.io/cluster=" + service.Spec.Selector["starlingmesh.github.io/cluster"]
				if o.Port != "starling" || (o.LabelSelector != label && !slices.Equal(o.Services, []string{service.Name})) {
					t.Errorf("the source uses %+v", o)
				}
			case *dns.Config:
				if want := "_starling._tcp." + service.Name + ".shop.svc"; o.Names[0] != want {
					t.Errorf("the source resolves %v, want %s", o.Names, want)
				}
			case *gossip.Config:
				if want := service.Name + ".shop.svc:7946"; o.Join[0] != want || o.Bind != ":7946" || len(service.Spec.Ports) != 2 {
					t.Errorf("the source joins %v and listens on %s, want to join %s", o.Join, o.Bind, want)
				}
			case *static.Config:
				if name != "static" {
					t.Errorf("the example %s has a static source", name)
				}
			default:
				t.Errorf("%T", o)
			}
		}
	})
}

// TestTheRoleAllowsWhatTheSourceReads checks that the Role has no other permissions. It must be bound to the ServiceAccounts of
// all pods that can belong to the cluster.
func TestTheRoleAllowsWhatTheSourceReads(t *testing.T) {
	rules := map[string]string{"dns": "", "gossip": "", "static": "", "releases": "", "pods": "[][pods][get list watch]"}
	subjects := map[string]string{
		"everywhere": "Group system:serviceaccounts", "without-demo": "ServiceAccount cart",
		"namespaces":  "Group system:serviceaccounts:shop, Group system:serviceaccounts:checkout",
		"auto-inject": "Group system:serviceaccounts:shop, Group system:serviceaccounts:checkout",
	}
	eachExample(t, func(t *testing.T, name string, files map[string]string, _ string) {
		rule, special := rules[name]
		if !special {
			rule = "[discovery.k8s.io][endpointslices][get list watch]"
		}
		bound, special := subjects[name]
		if !special {
			bound = "Group system:serviceaccounts:shop"
		}
		count := 0
		for _, o := range objects(t, files) {
			switch o := o.(type) {
			case *rbacv1.Role:
				count++
				wantRules(t, o.Rules, rule)
			case *rbacv1.ClusterRole:
				count++
				wantRules(t, o.Rules, rule)
			case *rbacv1.RoleBinding:
				wantSubjects(t, o.Subjects, bound)
			case *rbacv1.ClusterRoleBinding:
				wantSubjects(t, o.Subjects, bound)
			}
		}
		if (rule == "") != (count == 0) {
			t.Errorf("%d Roles, want %q", count, rule)
		}
	})
}

func wantRules(t *testing.T, rules []rbacv1.PolicyRule, want string) {
	t.Helper()
	if len(rules) != 1 || fmt.Sprint(rules[0].APIGroups)+fmt.Sprint(rules[0].Resources)+fmt.Sprint(rules[0].Verbs) != want {
		t.Errorf("the Role allows %v, want %s", rules, want)
	}
}

func wantSubjects(t *testing.T, subjects []rbacv1.Subject, want string) {
	t.Helper()
	var got []string
	for _, s := range subjects {
		got = append(got, s.Kind+" "+s.Name)
	}
	if strings.Join(got, ", ") != want {
		t.Errorf("the Role is bound to %v, want %s", got, want)
	}
}

// TestPodsOfTheChartHaveNoTokenForTheApplication checks that Kubernetes does not mount a token automatically. The chart mounts
// one only into the sidecar.
func TestPodsOfTheChartHaveNoTokenForTheApplication(t *testing.T) {
	eachExample(t, func(t *testing.T, _ string, files map[string]string, _ string) {
		for name, p := range podsOf(objects(t, files)) {
			if p.Spec.AutomountServiceAccountToken == nil || *p.Spec.AutomountServiceAccountToken {
				t.Errorf("the application in %s gets a token for the API server", name)
			}
		}
	})
}

func TestTheVolumeOfTheSocketHasRoomForAFullRoll(t *testing.T) {
	const lineBytes, copies = 400, 2 // the old file stays until the new one is complete
	eachExample(t, func(t *testing.T, _ string, files map[string]string, _ string) {
		for name, p := range podsOf(objects(t, files)) {
			for _, v := range p.Spec.Volumes {
				if v.Name == "starling-socket" && v.EmptyDir.SizeLimit.Value() < copies*lineBytes*roll.LinesMax {
					t.Errorf("the volume in %s has only %v", name, v.EmptyDir.SizeLimit)
				}
			}
		}
	})
}

// TestWhatIsWrittenInConfigCounts checks that the value config overrides the defaults of the chart, and that its sources are
// added to the source of the strategy.
func TestWhatIsWrittenInConfigCounts(t *testing.T) {
	files, _ := newWorld(t, `{config: {log: {level: debug}, tuning: {peers: 7}, api: {casts_per_second: 1000000},
		discovery: {grace: 1m, sources: [{kind: static, contacts: ["seed:1"]}]}}}`).mustRender(t)
	c := readConfig(t, objects(t, files))
	if c.Log.Level != "debug" || c.Log.Format != "json" || c.Tuning.Peers != 7 || c.API.CastsPerSecond != 1_000_000 || c.Discovery.Grace.String() != "1m0s" {
		t.Errorf("got %+v", c)
	}
	if s := c.Discovery.Sources; len(s) != 2 || s[0].Kind != "kubernetes" || s[1].Kind != "static" {
		t.Errorf("the sources are %+v", s)
	}
}

// TestThePolicyOpensThePortsThatSidecarsHave also checks that the policy opens a port of the application only if the values
// contain it.
func TestThePolicyOpensThePortsThatSidecarsHave(t *testing.T) {
	eachExample(t, func(t *testing.T, name string, files map[string]string, _ string) {
		list := objects(t, files)
		policies := all[*networkingv1.NetworkPolicy](list)
		if len(policies) == 0 {
			return
		}
		open := map[string]bool{}
		for _, rule := range policies[0].Spec.Ingress {
			for _, p := range rule.Ports {
				open[fmt.Sprint(*p.Protocol, p.Port.IntVal)] = true
			}
		}
		if open["TCP8080"] != (name == "gossip") {
			t.Errorf("the application's port: %v", open)
		}
		for pod, p := range podsOf(list) {
			for _, port := range p.Spec.InitContainers[0].Ports {
				if !open[fmt.Sprint(port.Protocol, port.ContainerPort)] {
					t.Errorf("%s: %s is closed", pod, port.Name)
				}
			}
			for k, v := range policies[0].Spec.PodSelector.MatchLabels {
				if p.Labels[k] != v {
					t.Errorf("%s is not selected", pod)
				}
			}
		}
	})
}

// TestHelmTestShowsTheFindings checks that the test pod has one container besides the init container, because `helm test --logs`
// prints only the logs of containers.
func TestHelmTestShowsTheFindings(t *testing.T) {
	files, _ := newWorld(t, "{test: {timeoutSeconds: 90}}").mustRender(t)
	p := one[*corev1.Pod](t, objects(t, files)).Spec
	if len(p.InitContainers) != 1 || len(p.Containers) != 1 {
		t.Fatalf("%d init containers and %d containers, want the sidecar and the check", len(p.InitContainers), len(p.Containers))
	}
	if got := strings.Join(p.Containers[0].Args, " "); got != "check --wait 90s -c /etc/starling/config.yaml" {
		t.Error(got)
	}
}
