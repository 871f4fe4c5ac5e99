package charttest

import (
	"errors"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic"

	"github.com/starlingmesh/starling/overlay/keys"
)

// keyOf returns the key in the Secret that the chart creates.
func keyOf(t *testing.T, w world) string {
	t.Helper()
	files, _ := w.mustRender(t)
	return one[*corev1.Secret](t, objects(t, files)).StringData["key"]
}

// TestAFreshKeyIsOneThatTheAgentTakes creates many keys, because an error in the calculation of the checksum does not affect all
// keys.
func TestAFreshKeyIsOneThatTheAgentTakes(t *testing.T) {
	w := newWorld(t, "{}")
	seen := map[string]bool{}
	for range 200 {
		key := keyOf(t, w)
		k, err := keys.Parse(key)
		if err != nil || k.Reveal() != key {
			t.Fatalf("%s: %v", key, err)
		}
		if seen[key] {
			t.Fatal("two generated keys are equal")
		}
		seen[key] = true
	}
}

// TestTheReleaseNeverChangesItsKey checks that the Secret is a hook, which `helm rollback` and `helm uninstall` do not touch, and that a
// Secret that exists is not written again.
func TestTheReleaseNeverChangesItsKey(t *testing.T) {
	w := newWorld(t, "{namespaces: [checkout]}")
	files, _ := w.mustRender(t)
	if s := one[*corev1.Secret](t, objects(t, files)); s.Annotations["helm.sh/hook"] != "pre-install,pre-upgrade" {
		t.Error("the Secret belongs to the release")
	}
	files, _ = w.withKey("cart-starling-key", map[string]string{"key": aKey}).mustRender(t)
	if s := all[*corev1.Secret](objects(t, files)); len(s) != 1 || s[0].Namespace != "checkout" || s[0].StringData["key"] != aKey {
		t.Errorf("got %v, want only the missing Secret, with the existing key", s)
	}
}

func TestASecretWithoutTheKeyIsNotOverwritten(t *testing.T) {
	newWorld(t, "{}").withKey("cart-starling-key", map[string]string{"other": aKey}).refused(t, "shop/cart-starling-key", `no entry "key"`)
}

// TestAnUpgradeCreatesOnlyTheFirstKey: the running sidecars would reject sidecars with a new key.
func TestAnUpgradeCreatesOnlyTheFirstKey(t *testing.T) {
	w := newWorld(t, "{}")
	w.upgrade = true
	if _, err := keys.Parse(keyOf(t, w)); err != nil {
		t.Errorf("an upgrade that adds the chart: %v", err)
	}
	installed := &corev1.ConfigMap{Namespace: namespace, Name: "cart-starling"}
	w.objects = append(w.objects, installed)
	w.refused(t, "The Secret shop/cart-starling-key with the pre-shared key is missing", "Restore the Secret")
	w.withKey("cart-starling-key", map[string]string{"key": aKey}).mustRender(t)
}

func TestTheNotesWarnOfAnUpgradeThatCreatesAKey(t *testing.T) {
	for _, c := range []struct {
		values        string
		upgrade, want bool
	}{
		{"nameOverride: other", true, true},
		{"nameOverride: other", false, false},
		{"namespaces: [checkout]", true, false},
		{"{nameOverride: other, security: {existingSecret: own}}", true, false},
	} {
		w := newWorld(t, c.values).withKey("cart-starling-key", map[string]string{"key": aKey})
		w.upgrade = c.upgrade
		if _, notes := w.mustRender(t); strings.Contains(notes, "has created a new key") != c.want {
			t.Errorf("%+v:\n%s", c, notes)
		}
	}
}

func TestAllNamespacesHaveTheSameKey(t *testing.T) {
	files, _ := newWorld(t, "{namespaces: [checkout]}").mustRender(t)
	secrets := all[*corev1.Secret](objects(t, files))
	if len(secrets) != 2 || secrets[0].StringData["key"] != secrets[1].StringData["key"] {
		t.Errorf("got %d Secrets with different keys", len(secrets))
	}
}

func TestWithoutAClusterItRefusesWithTheCommand(t *testing.T) {
	w := newWorld(t, "{}")
	w.objects = nil
	w.refused(t, `kubectl create secret generic cart-starling-key --namespace shop --from-literal=key="$(starling keygen)"`,
		"--set security.existingSecret=cart-starling-key", "use --dry-run=server")

	for _, given := range []string{
		"security: {existingSecret: given}", "security: {certificates: {existingSecret: given}}",
		"security: {certificates: {certManager: {enabled: true, issuer: {name: x}}}}",
	} {
		w := newWorld(t, given)
		w.objects = nil
		files, _ := w.mustRender(t)
		if made := all[*corev1.Secret](objects(t, files)); len(made) > 0 {
			t.Errorf("%s: the chart creates a Secret", given)
		}
	}
}

// TestANamespaceThatIsStillToBeMadeIsNoMissingCluster checks an installation with --create-namespace. Helm renders the chart
// before it creates the namespace.
func TestANamespaceThatIsStillToBeMadeIsNoMissingCluster(t *testing.T) {
	w := newWorld(t, "{}")
	w.objects = []runtime.Object{&corev1.Namespace{Name: "default"}}
	if _, err := keys.Parse(keyOf(t, w)); err != nil {
		t.Error(err)
	}
}

// shy is a cluster that forbids access to namespaces.
type shy struct{ world }

func (s shy) GetClientFor(apiVersion, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	if kind == "Namespace" {
		return nil, false, errors.New("namespaces is forbidden")
	}
	return s.world.GetClientFor(apiVersion, kind)
}

// TestWhoMayNotSeeNamespacesCanInstall checks that an installation needs only permissions in its own namespace.
func TestWhoMayNotSeeNamespacesCanInstall(t *testing.T) {
	files, err := newWorld(t, "{}").renderWith(shy{newWorld(t, "{}")})
	if err != nil || !strings.Contains(files["starling/templates/secret.yaml"], `"key": "starling1-`) {
		t.Errorf("%v\n%s", err, files["starling/templates/secret.yaml"])
	}
}

// TestDeniedPodsNeedNoRestart: the running sidecars read the list again.
func TestDeniedPodsNeedNoRestart(t *testing.T) {
	annotations := map[string]bool{}
	for _, security := range []string{"{}", "{deny: [cart-7]}", "{allowedNetworks: [10.0.0.0/8]}"} {
		files, _ := newWorld(t, "security: "+security).withKey("cart-starling-key", map[string]string{"key": aKey}).mustRender(t)
		list := objects(t, files)
		got := readConfig(t, list).Security
		if (len(got.Deny) == 1) != strings.Contains(security, "deny") || (len(got.AllowedNetworks) == 1) != strings.Contains(security, "allowed") {
			t.Errorf("%s: the configuration has %+v", security, got)
		}
		for _, pod := range podsOf(list) {
			if value := pod.Annotations["starlingmesh.github.io/config"]; value != "" {
				annotations[value] = true
			}
		}
	}
	if len(annotations) != 2 {
		t.Errorf("%d different annotations, want one for both lists of denied pods, and one for the networks", len(annotations))
	}
}

// Without a name for the entry, the API server would reject each pod.
func TestTheEntryOfTheSecondKeyNeedsAName(t *testing.T) {
	newWorld(t, "security: {acceptKeyEntry: null}").refused(t, "acceptKeyEntry")
}
