package cluster

import (
	"strings"
	"testing"
)

// cartWithAConfigMap runs examples/shop without a sidecar.
const cartWithAConfigMap = `
apiVersion: v1
kind: ConfigMap
metadata: {name: cart-config}
data: {config.json: '{"version": "v1", "discount": 5}'}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  replicas: 3
  selector: {matchLabels: {app: cart}}
  template:
    metadata: {labels: {app: cart}}
    spec:
      containers:
        - name: app
          image: shop:1
          imagePullPolicy: Never
          env: [{name: CONFIG, value: /etc/cart/config.json}]
          readinessProbe: {httpGet: {path: /config, port: 8080}, periodSeconds: 1}
          volumeMounts: [{name: config, mountPath: /etc/cart}]
          securityContext:
            runAsUser: 10001
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
      volumes: [{name: config, configMap: {name: cart-config}}]
`

func TestTheReloadOfTheRecipeReachesEachPod(t *testing.T) {
	w := newWorld(t)
	w.install("starling", "demo.enabled=false")
	w.apply(cartWithAConfigMap)

	w.follow(readme, "## Reload a configuration", "")

	// The script has ended, so each pod must serve the new version already.
	for _, pod := range w.pods("app=cart") {
		url := "http://" + pod.Status.PodIP + ":8080/config"
		out, err := w.node(pod.Spec.NodeName).Command(t.Context(), "curl", "-s", "--noproxy", "*", url).Output()
		if err != nil || !strings.Contains(string(out), `"discount":10`) {
			t.Errorf("%s serves %q (%v), want the discount 10", pod.Name, out, err)
		}
	}
	w.wantOutput("kubectl starling multicall config.reload v3 --require serving --timeout 30s || echo code $?",
		`has version "v2" instead of "v3"`, "code 4")
}
