# starling/templates/autoinject.yaml
# The API server adds the sidecar to new pods that have the label of this cluster. The policy adds the same as `starling inject`.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: "shop.cart-starling"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    team: platform
spec:
  failurePolicy: Fail
  reinvocationPolicy: Never
  # The match rules here and in the binding spell out their defaults. The API server would add them, and Argo CD would
  # report that as a difference.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector:
      matchLabels:
        starlingmesh.github.io/cluster: "cart-starling"
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
        scope: "*"
  matchConditions:
    - name: pod-has-no-sidecar
      expression: >-
        !(object.spec.containers + object.spec.?initContainers.orValue([])).exists(c, c.name == "starling" &&
        c.?volumeMounts.orValue([]).exists(m, m.name == "starling-socket"))
    - name: pod-does-not-run-on-windows
      expression: >-
        object.spec.?os.?name.orValue("") != "windows" &&
        object.spec.?nodeSelector[?"kubernetes.io/os"].orValue("") != "windows"
    - name: pod-does-not-use-a-port-of-the-sidecar
      expression: >-
        !(object.spec.containers + object.spec.?initContainers.orValue([])).exists(c, c.?ports.orValue([]).exists(p,
        p.containerPort in [7827, 7828]))
  # The resources of the sidecar, by the rules of cmd/starling/inject/resources.go. An empty text stands for none.
  variables:
    - name: guaranteed
      expression: >-
        (object.spec.containers + object.spec.?initContainers.orValue([])).all(c, ["cpu", "memory"].all(r,
        string(c.?resources.?limits[?r].orValue("0")) != "0" &&
        quantity(string(c.resources.limits[r])).compareTo(quantity(string(c.resources.?requests[?r].orValue("0")))) == 0))
    - name: cpu_request_annotated
      expression: >-
        [string(object.metadata.?annotations[?"starlingmesh.github.io/cpu-request"].orValue(""))].map(v,
        isQuantity(v) && !quantity(v).isLessThan(quantity("0")) ? v : "")[0]
    - name: cpu_limit_annotated
      expression: >-
        [string(object.metadata.?annotations[?"starlingmesh.github.io/cpu-limit"].orValue(""))].map(v,
        isQuantity(v) && !quantity(v).isLessThan(quantity("10m")) ? v : "")[0]
    - name: cpu_request_wanted
      expression: >-
        variables.cpu_request_annotated != "" ? variables.cpu_request_annotated : "30m"
    - name: cpu_limit_wanted
      expression: >-
        variables.cpu_limit_annotated != "" ? variables.cpu_limit_annotated :
        variables.guaranteed ? "250m" : ""
    - name: cpu_conflict
      expression: >-
        variables.cpu_request_wanted != "" && variables.cpu_limit_wanted != "" &&
        quantity(variables.cpu_request_wanted).isGreaterThan(quantity(variables.cpu_limit_wanted))
    - name: cpu_limit
      expression: >-
        variables.cpu_conflict && (variables.cpu_request_annotated != "" || variables.cpu_limit_annotated == "") ?
        variables.cpu_request_wanted : variables.cpu_limit_wanted
    - name: cpu_request
      expression: >-
        variables.guaranteed || variables.cpu_conflict ? variables.cpu_limit : variables.cpu_request_wanted
    - name: memory_request_annotated
      expression: >-
        [string(object.metadata.?annotations[?"starlingmesh.github.io/memory-request"].orValue(""))].map(v,
        isQuantity(v) && !quantity(v).isLessThan(quantity("0")) ? v : "")[0]
    - name: memory_limit_annotated
      expression: >-
        [string(object.metadata.?annotations[?"starlingmesh.github.io/memory-limit"].orValue(""))].map(v,
        isQuantity(v) && !quantity(v).isLessThan(quantity("16Mi")) ? v : "")[0]
    - name: memory_request_wanted
      expression: >-
        variables.memory_request_annotated != "" ? variables.memory_request_annotated : "64Mi"
    - name: memory_limit_wanted
      expression: >-
        variables.memory_limit_annotated != "" ? variables.memory_limit_annotated :
        variables.guaranteed ? "128Mi" : "128Mi"
    - name: memory_conflict
      expression: >-
        variables.memory_request_wanted != "" && variables.memory_limit_wanted != "" &&
        quantity(variables.memory_request_wanted).isGreaterThan(quantity(variables.memory_limit_wanted))
    - name: memory_limit
      expression: >-
        variables.memory_conflict && (variables.memory_request_annotated != "" || variables.memory_limit_annotated == "") ?
        variables.memory_request_wanted : variables.memory_limit_wanted
    - name: memory_request
      expression: >-
        variables.guaranteed || variables.memory_conflict ? variables.memory_limit : variables.memory_request_wanted
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: |-
          (has(object.spec.initContainers) ? [] : [JSONPatch{op: "add", path: "/spec/initContainers", value: []}]) +
          (has(object.spec.volumes) ? [] : [JSONPatch{op: "add", path: "/spec/volumes", value: []}]) +
          [
            JSONPatch{op: "add", path: "/spec/initContainers/0", value: {
              "args": dyn(["agent", "--wait-for-name", "1m"]),
              "env": dyn([{"name": dyn("GOMEMLIMIT"), "valueFrom": dyn({"resourceFieldRef": dyn({"containerName": dyn("starling"), "divisor": dyn("1"), "resource": dyn("limits.memory")})})}, {"name": dyn("STARLING_POD"), "valueFrom": dyn({"fieldRef": dyn({"fieldPath": dyn("metadata.name")})})}, {"name": dyn("STARLING_NAMESPACE"), "valueFrom": dyn({"fieldRef": dyn({"fieldPath": dyn("metadata.namespace")})})}, {"name": dyn("STARLING_NAME"), "value": dyn("$(STARLING_POD).$(STARLING_NAMESPACE)")}, {"name": dyn("STARLING_LOG_LEVEL"), "valueFrom": dyn({"fieldRef": dyn({"fieldPath": dyn("metadata.annotations['starlingmesh.github.io/log-level']")})})}, {"name": dyn("STARLING_ZONE"), "valueFrom": dyn({"fieldRef": dyn({"fieldPath": dyn("metadata.labels['topology.kubernetes.io/zone']")})})}, {"name": dyn("STARLING_ADMIN_SOCKET"), "value": dyn("/run/starling-admin/admin.sock")}, {"name": dyn("STARLING_FORWARD_FILE"), "value": dyn("/etc/starling/forward.yaml")}, {"name": dyn("STARLING_LATEST_CONFIG"), "value": dyn("/etc/starling/newest.yaml:/etc/starling/latest.yaml:/etc/starling/shared.yaml")}]),
              "image": dyn("mirror.example.com/starlingmesh/starling:0.14.0"),
              "imagePullPolicy": dyn("IfNotPresent"),
              "lifecycle": dyn({"preStop": dyn({"exec": dyn({"command": dyn(["/starling", "drain", "--terminating"])})})}),
              "livenessProbe": dyn({"failureThreshold": dyn(3), "httpGet": dyn({"path": dyn("/livez"), "port": dyn(7828)}), "initialDelaySeconds": dyn(300), "periodSeconds": dyn(10), "timeoutSeconds": dyn(5)}),
              "name": dyn("starling"),
              "ports": dyn([{"containerPort": dyn(7827), "name": dyn("starling"), "protocol": dyn("TCP")}, {"containerPort": dyn(7828), "name": dyn("starling-http"), "protocol": dyn("TCP")}]),
              "readinessProbe": dyn({"httpGet": dyn({"path": dyn("/readyz"), "port": dyn(7828)}), "periodSeconds": dyn(2), "timeoutSeconds": dyn(5)}),
              "resources": dyn({"limits": dyn({"memory": dyn("128Mi")}), "requests": dyn({"cpu": dyn("30m"), "ephemeral-storage": dyn("50Mi"), "memory": dyn("64Mi")})}),
              "restartPolicy": dyn("Always"),
              "securityContext": dyn({"allowPrivilegeEscalation": dyn(false), "capabilities": dyn({"drop": dyn(["ALL"])}), "readOnlyRootFilesystem": dyn(true), "runAsNonRoot": dyn(true), "seccompProfile": dyn({"type": dyn("RuntimeDefault")})}),
              "startupProbe": dyn({"exec": dyn({"command": dyn(["/starling", "status", "--socket", "/run/starling/api.sock"])}), "failureThreshold": dyn(60), "periodSeconds": dyn(1), "timeoutSeconds": dyn(5)}),
              "volumeMounts": dyn([{"mountPath": dyn("/run/starling"), "name": dyn("starling-socket")}, {"mountPath": dyn("/run/starling-admin"), "name": dyn("starling-admin")}, {"mountPath": dyn("/etc/starling"), "name": dyn("starling-config"), "readOnly": dyn(true)}, {"mountPath": dyn("/var/run/secrets/kubernetes.io/serviceaccount"), "name": dyn("starling-token"), "readOnly": dyn(true)}])
            }},
            JSONPatch{op: "add", path: "/spec/volumes/-", value: {"emptyDir": dyn({"medium": dyn("Memory"), "sizeLimit": dyn("1Mi")}), "name": dyn("starling-socket")}},
            JSONPatch{op: "add", path: "/spec/volumes/-", value: {"emptyDir": dyn({"medium": dyn("Memory"), "sizeLimit": dyn("1Mi")}), "name": dyn("starling-admin")}},
            JSONPatch{op: "add", path: "/spec/volumes/-", value: {"name": dyn("starling-config"), "projected": dyn({"sources": dyn([{"downwardAPI": dyn({"items": dyn([{"fieldRef": dyn({"fieldPath": dyn("metadata.annotations['starlingmesh.github.io/config-yaml']")}), "path": dyn("config.yaml")}])})}, {"configMap": dyn({"items": dyn([{"key": dyn("config.yaml"), "path": dyn("shared.yaml")}]), "name": dyn("cart-starling")})}, {"configMap": dyn({"items": dyn([{"key": dyn("newest.yaml"), "path": dyn("newest.yaml")}, {"key": dyn("latest.yaml"), "path": dyn("latest.yaml")}]), "name": dyn("cart-starling"), "optional": dyn(true)})}, {"secret": dyn({"items": dyn([{"key": dyn("key"), "path": dyn("key")}]), "name": dyn("cart-starling-key")})}, {"secret": dyn({"items": dyn([{"key": dyn("accept_key"), "path": dyn("accept_key")}]), "name": dyn("cart-starling-key"), "optional": dyn(true)})}, {"downwardAPI": dyn({"items": dyn([{"fieldRef": dyn({"fieldPath": dyn("metadata.annotations['starlingmesh.github.io/forward']")}), "path": dyn("forward.yaml")}])})}, {"secret": dyn({"items": dyn([{"key": dyn("token"), "path": dyn("gateway_token")}, {"key": dyn("accept_token"), "path": dyn("gateway_accept_token")}]), "name": dyn("cart-starling-gateway"), "optional": dyn(true)})}])})}},
            JSONPatch{op: "add", path: "/spec/volumes/-", value: {"name": dyn("starling-token"), "projected": dyn({"sources": dyn([{"serviceAccountToken": dyn({"expirationSeconds": dyn(3607), "path": dyn("token")})}, {"configMap": dyn({"items": dyn([{"key": dyn("ca.crt"), "path": dyn("ca.crt")}]), "name": dyn("kube-root-ca.crt")})}, {"downwardAPI": dyn({"items": dyn([{"fieldRef": dyn({"fieldPath": dyn("metadata.namespace")}), "path": dyn("namespace")}])})}])})}}
          ] +
          (object.spec.?securityContext.?runAsUser.orValue(-1) != 0 ? [] :
            [JSONPatch{op: "add", path: "/spec/initContainers/0/securityContext/runAsUser", value: 65532}]) +
          (variables.cpu_request == "" ? [] :
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/cpu", value: variables.cpu_request}]) +
          (variables.cpu_limit == "" ? [] :
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/cpu", value: variables.cpu_limit}]) +
          (variables.memory_request == "" ? [] :
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/requests/memory", value: variables.memory_request}]) +
          (variables.memory_limit == "" ? [] :
            [JSONPatch{op: "add", path: "/spec/initContainers/0/resources/limits/memory", value: variables.memory_limit}]) +
          (!has(object.spec.resources) ? [] : [JSONPatch{op: "replace", path: "/spec/initContainers/0/resources", value: {"limits": {}, "requests": {}}}])
    - patchType: ApplyConfiguration
      applyConfiguration:
        expression: |-
          Object{
            metadata: Object.metadata{annotations: {"starlingmesh.github.io/config":"d050d71d40a4ee14","starlingmesh.github.io/config-yaml":"admin:\n  socket: /run/starling-admin/admin.sock\ncluster: shop/cart\ndiscovery:\n  sources:\n  - kind: kubernetes\n    namespaces:\n    - shop\n    - checkout\n    port: starling\n    resource: endpointslices\n    services:\n    - cart-starling\nhttp:\n  listen: :7828\nlisten: :7827\nlog:\n  format: json\n  level: ${STARLING_LOG_LEVEL:-info}\nname: ${STARLING_NAME:-}\nsecurity:\n  accept_key: file:/etc/starling/accept_key\n  key: file:/etc/starling/key\nzone: ${STARLING_ZONE:-}\n","starlingmesh.github.io/definition":"9211b8597ca2eb53"}},
            spec: Object.spec{
              initContainers: object.spec.initContainers.filter(c, c.name != "starling").map(c, Object.spec.initContainers{
                name: c.name,
                env: [] + (c.?env.orValue([]).exists(e, e.name == "STARLING_SOCKET") ? [] : [Object.spec.initContainers.env{name: "STARLING_SOCKET", value: "/run/starling/api.sock"}]),
                volumeMounts: [Object.spec.initContainers.volumeMounts{name: "starling-socket", mountPath: "/run/starling", readOnly: true}]
              }),
              containers: object.spec.containers.map(c, Object.spec.containers{
                name: c.name,
                env: [] + (c.?env.orValue([]).exists(e, e.name == "STARLING_SOCKET") ? [] : [Object.spec.containers.env{name: "STARLING_SOCKET", value: "/run/starling/api.sock"}]),
                volumeMounts: [Object.spec.containers.volumeMounts{name: "starling-socket", mountPath: "/run/starling", readOnly: true}],
                ?lifecycle: c.?lifecycle.?preStop.hasValue() || object.spec.?terminationGracePeriodSeconds.orValue(30) < 2 ?
                  optional.none() :
                  optional.of(Object.spec.containers.lifecycle{preStop: Object.spec.containers.lifecycle.preStop{sleep: Object.spec.containers.lifecycle.preStop.sleep{seconds: 2}}})
              })
            }
          }
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: "shop.cart-starling"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    team: platform
spec:
  policyName: "shop.cart-starling"
  matchResources:
    matchPolicy: Equivalent
    objectSelector: {}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: In, values: ["shop","checkout"]}
# starling/templates/configmap.yaml
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: "cart-starling"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    team: platform
  annotations:
    starlingmesh.github.io/needs: "e0c6bbab97cc6fa7"
    starlingmesh.github.io/current: "true"
    starlingmesh.github.io/auto-inject: "true"
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: shop/cart
    discovery:
      sources:
      - kind: kubernetes
        namespaces:
        - shop
        - checkout
        port: starling
        resource: endpointslices
        services:
        - cart-starling
    http:
      listen: :7828
    listen: :7827
    log:
      format: json
      level: ${STARLING_LOG_LEVEL:-info}
    name: ${STARLING_NAME:-}
    security:
      accept_key: file:/etc/starling/accept_key
      key: file:/etc/starling/key
    zone: ${STARLING_ZONE:-}
  latest.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: shop/cart
    discovery:
      sources:
      - kind: kubernetes
        namespaces:
        - shop
        - checkout
        port: starling
        resource: endpointslices
        services:
        - cart-starling
    http:
      listen: :7828
    listen: :7827
    log:
      format: json
      level: ${STARLING_LOG_LEVEL:-info}
    name: ${STARLING_NAME:-}
    security:
      accept_key: file:/etc/starling/accept_key
      key: file:/etc/starling/key
    zone: ${STARLING_ZONE:-}
  pod.yaml: |
    # Use this to add the sidecar to your own pods: starling inject --pod FILE -f MANIFEST
    metadata:
      labels:
        starlingmesh.github.io/cluster: "cart-starling"
      annotations:
        starlingmesh.github.io/config: "d050d71d40a4ee14"
        starlingmesh.github.io/config-yaml: "admin:\n  socket: /run/starling-admin/admin.sock\ncluster: shop/cart\ndiscovery:\n  sources:\n  - kind: kubernetes\n    namespaces:\n    - shop\n    - checkout\n    port: starling\n    resource: endpointslices\n    services:\n    - cart-starling\nhttp:\n  listen: :7828\nlisten: :7827\nlog:\n  format: json\n  level: ${STARLING_LOG_LEVEL:-info}\nname: ${STARLING_NAME:-}\nsecurity:\n  accept_key: file:/etc/starling/accept_key\n  key: file:/etc/starling/key\nzone: ${STARLING_ZONE:-}\n"
        starlingmesh.github.io/definition: "9211b8597ca2eb53"
    spec:
      initContainers:
        - name: starling
          image: "mirror.example.com/starlingmesh/starling:0.14.0"
          imagePullPolicy: IfNotPresent
          args: [agent, --wait-for-name, 1m]
          env:
            - name: GOMEMLIMIT
              valueFrom: {resourceFieldRef: {containerName: starling, resource: limits.memory, divisor: "1"}}
            - name: STARLING_POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: STARLING_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: STARLING_NAME
              value: $(STARLING_POD).$(STARLING_NAMESPACE)
            - name: STARLING_LOG_LEVEL
              valueFrom: {fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/log-level']"}}
            - name: STARLING_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: STARLING_ADMIN_SOCKET
              value: /run/starling-admin/admin.sock
            - name: STARLING_FORWARD_FILE
              value: /etc/starling/forward.yaml
            - name: STARLING_LATEST_CONFIG
              value: /etc/starling/newest.yaml:/etc/starling/latest.yaml:/etc/starling/shared.yaml
          ports:
            - {name: starling, containerPort: 7827, protocol: TCP}
            - {name: starling-http, containerPort: 7828, protocol: TCP}
          startupProbe:
            exec:
              command: [/starling, status, --socket, /run/starling/api.sock]
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: 7828}
            initialDelaySeconds: 300
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: 7828}
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                command: [/starling, drain, --terminating]
          resources:
            limits:
              memory: 128Mi
            requests:
              cpu: 30m
              ephemeral-storage: 50Mi
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
            runAsNonRoot: true
            seccompProfile:
              type: RuntimeDefault
          volumeMounts:
            - {name: starling-socket, mountPath: /run/starling}
            - {name: starling-admin, mountPath: /run/starling-admin}
            - {name: starling-config, mountPath: /etc/starling, readOnly: true}
            - {name: starling-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
          restartPolicy: Always
      volumes:
        - name: starling-socket
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: starling-admin
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: starling-config
          projected:
            sources:
              - downwardAPI: {items: [{path: config.yaml, fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/config-yaml']"}}]}
              - configMap: {name: "cart-starling", items: [{key: config.yaml, path: shared.yaml}]}
              - configMap:
                  name: "cart-starling"
                  items: [{key: newest.yaml, path: newest.yaml}, {key: latest.yaml, path: latest.yaml}]
                  optional: true
              - secret:
                  name: "cart-starling-key"
                  items: [{key: "key", path: key}]
              - secret:
                  name: "cart-starling-key"
                  items: [{key: "accept_key", path: accept_key}]
                  optional: true
              - downwardAPI: {items: [{path: forward.yaml, fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/forward']"}}]}
              - secret:
                  name: "cart-starling-gateway"
                  items: [{key: token, path: gateway_token}, {key: accept_token, path: gateway_accept_token}]
                  optional: true
        - name: starling-token
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
    application:
      env:
        - name: STARLING_SOCKET
          value: /run/starling/api.sock
      volumeMounts:
        - {name: starling-socket, mountPath: /run/starling, readOnly: true}
      lifecycle:
        preStop:
          sleep: {seconds: 2}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: "cart-starling"
  namespace: "checkout"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    team: platform
  annotations:
    starlingmesh.github.io/needs: "e0c6bbab97cc6fa7"
    starlingmesh.github.io/current: "true"
    starlingmesh.github.io/auto-inject: "true"
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: shop/cart
    discovery:
      sources:
      - kind: kubernetes
        namespaces:
        - shop
        - checkout
        port: starling
        resource: endpointslices
        services:
        - cart-starling
    http:
      listen: :7828
    listen: :7827
    log:
      format: json
      level: ${STARLING_LOG_LEVEL:-info}
    name: ${STARLING_NAME:-}
    security:
      accept_key: file:/etc/starling/accept_key
      key: file:/etc/starling/key
    zone: ${STARLING_ZONE:-}
  latest.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: shop/cart
    discovery:
      sources:
      - kind: kubernetes
        namespaces:
        - shop
        - checkout
        port: starling
        resource: endpointslices
        services:
        - cart-starling
    http:
      listen: :7828
    listen: :7827
    log:
      format: json
      level: ${STARLING_LOG_LEVEL:-info}
    name: ${STARLING_NAME:-}
    security:
      accept_key: file:/etc/starling/accept_key
      key: file:/etc/starling/key
    zone: ${STARLING_ZONE:-}
  pod.yaml: |
    # Use this to add the sidecar to your own pods: starling inject --pod FILE -f MANIFEST
    metadata:
      labels:
        starlingmesh.github.io/cluster: "cart-starling"
      annotations:
        starlingmesh.github.io/config: "d050d71d40a4ee14"
        starlingmesh.github.io/config-yaml: "admin:\n  socket: /run/starling-admin/admin.sock\ncluster: shop/cart\ndiscovery:\n  sources:\n  - kind: kubernetes\n    namespaces:\n    - shop\n    - checkout\n    port: starling\n    resource: endpointslices\n    services:\n    - cart-starling\nhttp:\n  listen: :7828\nlisten: :7827\nlog:\n  format: json\n  level: ${STARLING_LOG_LEVEL:-info}\nname: ${STARLING_NAME:-}\nsecurity:\n  accept_key: file:/etc/starling/accept_key\n  key: file:/etc/starling/key\nzone: ${STARLING_ZONE:-}\n"
        starlingmesh.github.io/definition: "9211b8597ca2eb53"
    spec:
      initContainers:
        - name: starling
          image: "mirror.example.com/starlingmesh/starling:0.14.0"
          imagePullPolicy: IfNotPresent
          args: [agent, --wait-for-name, 1m]
          env:
            - name: GOMEMLIMIT
              valueFrom: {resourceFieldRef: {containerName: starling, resource: limits.memory, divisor: "1"}}
            - name: STARLING_POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: STARLING_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: STARLING_NAME
              value: $(STARLING_POD).$(STARLING_NAMESPACE)
            - name: STARLING_LOG_LEVEL
              valueFrom: {fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/log-level']"}}
            - name: STARLING_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: STARLING_ADMIN_SOCKET
              value: /run/starling-admin/admin.sock
            - name: STARLING_FORWARD_FILE
              value: /etc/starling/forward.yaml
            - name: STARLING_LATEST_CONFIG
              value: /etc/starling/newest.yaml:/etc/starling/latest.yaml:/etc/starling/shared.yaml
          ports:
            - {name: starling, containerPort: 7827, protocol: TCP}
            - {name: starling-http, containerPort: 7828, protocol: TCP}
          startupProbe:
            exec:
              command: [/starling, status, --socket, /run/starling/api.sock]
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: 7828}
            initialDelaySeconds: 300
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: 7828}
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                command: [/starling, drain, --terminating]
          resources:
            limits:
              memory: 128Mi
            requests:
              cpu: 30m
              ephemeral-storage: 50Mi
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
            runAsNonRoot: true
            seccompProfile:
              type: RuntimeDefault
          volumeMounts:
            - {name: starling-socket, mountPath: /run/starling}
            - {name: starling-admin, mountPath: /run/starling-admin}
            - {name: starling-config, mountPath: /etc/starling, readOnly: true}
            - {name: starling-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
          restartPolicy: Always
      volumes:
        - name: starling-socket
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: starling-admin
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: starling-config
          projected:
            sources:
              - downwardAPI: {items: [{path: config.yaml, fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/config-yaml']"}}]}
              - configMap: {name: "cart-starling", items: [{key: config.yaml, path: shared.yaml}]}
              - configMap:
                  name: "cart-starling"
                  items: [{key: newest.yaml, path: newest.yaml}, {key: latest.yaml, path: latest.yaml}]
                  optional: true
              - secret:
                  name: "cart-starling-key"
                  items: [{key: "key", path: key}]
              - secret:
                  name: "cart-starling-key"
                  items: [{key: "accept_key", path: accept_key}]
                  optional: true
              - downwardAPI: {items: [{path: forward.yaml, fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/forward']"}}]}
              - secret:
                  name: "cart-starling-gateway"
                  items: [{key: token, path: gateway_token}, {key: accept_token, path: gateway_accept_token}]
                  optional: true
        - name: starling-token
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
    application:
      env:
        - name: STARLING_SOCKET
          value: /run/starling/api.sock
      volumeMounts:
        - {name: starling-socket, mountPath: /run/starling, readOnly: true}
      lifecycle:
        preStop:
          sleep: {seconds: 2}
# starling/templates/podconfig.yaml
---
# Only pods of 0.4.0 use this ConfigMap. It is listed so that a tool that prunes keeps it. It is a hook as it was in
# 0.4.0, because Helm does not adopt an existing object.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "cart-starling-config-1dcef9c1c2"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/config-of: cart-starling
    team: platform
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: shop/cart
    discovery:
      sources:
      - kind: kubernetes
        namespaces:
        - shop
        - checkout
        port: starling
        resource: endpointslices
        services:
        - cart-starling
    http:
      listen: :7828
    listen: :7827
    log:
      format: json
      level: ${STARLING_LOG_LEVEL:-info}
    name: ${STARLING_NAME:-}
    security:
      accept_key: file:/etc/starling/accept_key
      key: file:/etc/starling/key
    zone: ${STARLING_ZONE:-}
---
# Only pods of 0.4.0 use this ConfigMap. It is listed so that a tool that prunes keeps it. It is a hook as it was in
# 0.4.0, because Helm does not adopt an existing object.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "cart-starling-config-688796845d"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/config-of: cart-starling
    team: platform
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: shop/cart
    discovery:
      sources:
      - kind: kubernetes
        namespaces:
        - shop
        - checkout
        port: starling
        resource: endpointslices
        services:
        - cart-starling
    http:
      listen: :7828
    listen: :7827
    log:
      format: json
      level: ${STARLING_LOG_LEVEL:-info}
    name: ${STARLING_NAME:-}
    security:
      accept_key: file:/etc/starling/accept_key
      key: file:/etc/starling/key
    zone: ${STARLING_ZONE:-}
---
# Only pods of 0.4.0 use this ConfigMap. It is listed so that a tool that prunes keeps it. It is a hook as it was in
# 0.4.0, because Helm does not adopt an existing object.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "cart-starling-config-2ce01b0988"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/config-of: cart-starling
    team: platform
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: shop/cart
    discovery:
      sources:
      - kind: kubernetes
        namespaces:
        - shop
        - checkout
        port: starling
        resource: endpointslices
        services:
        - cart-starling
    http:
      listen: :7828
    listen: :7827
    log:
      format: json
      level: ${STARLING_LOG_LEVEL:-info}
    name: ${STARLING_NAME:-}
    security:
      accept_key: file:/etc/starling/accept_key
      key: file:/etc/starling/key
    zone: ${STARLING_ZONE:-}
---
# Only pods of 0.4.0 use this ConfigMap. It is listed so that a tool that prunes keeps it. It is a hook as it was in
# 0.4.0, because Helm does not adopt an existing object.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "cart-starling-config-1dcef9c1c2"
  namespace: "checkout"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/config-of: cart-starling
    team: platform
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: shop/cart
    discovery:
      sources:
      - kind: kubernetes
        namespaces:
        - shop
        - checkout
        port: starling
        resource: endpointslices
        services:
        - cart-starling
    http:
      listen: :7828
    listen: :7827
    log:
      format: json
      level: ${STARLING_LOG_LEVEL:-info}
    name: ${STARLING_NAME:-}
    security:
      accept_key: file:/etc/starling/accept_key
      key: file:/etc/starling/key
    zone: ${STARLING_ZONE:-}
---
# Only pods of 0.4.0 use this ConfigMap. It is listed so that a tool that prunes keeps it. It is a hook as it was in
# 0.4.0, because Helm does not adopt an existing object.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "cart-starling-config-688796845d"
  namespace: "checkout"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/config-of: cart-starling
    team: platform
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: shop/cart
    discovery:
      sources:
      - kind: kubernetes
        namespaces:
        - shop
        - checkout
        port: starling
        resource: endpointslices
        services:
        - cart-starling
    http:
      listen: :7828
    listen: :7827
    log:
      format: json
      level: ${STARLING_LOG_LEVEL:-info}
    name: ${STARLING_NAME:-}
    security:
      accept_key: file:/etc/starling/accept_key
      key: file:/etc/starling/key
    zone: ${STARLING_ZONE:-}
---
# Only pods of 0.4.0 use this ConfigMap. It is listed so that a tool that prunes keeps it. It is a hook as it was in
# 0.4.0, because Helm does not adopt an existing object.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "cart-starling-config-2ce01b0988"
  namespace: "checkout"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/config-of: cart-starling
    team: platform
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: shop/cart
    discovery:
      sources:
      - kind: kubernetes
        namespaces:
        - shop
        - checkout
        port: starling
        resource: endpointslices
        services:
        - cart-starling
    http:
      listen: :7828
    listen: :7827
    log:
      format: json
      level: ${STARLING_LOG_LEVEL:-info}
    name: ${STARLING_NAME:-}
    security:
      accept_key: file:/etc/starling/accept_key
      key: file:/etc/starling/key
    zone: ${STARLING_ZONE:-}
# starling/templates/rbac.yaml
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: "cart-starling"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    team: platform
rules:
  - apiGroups: ["discovery.k8s.io"]
    resources: [endpointslices]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: "cart-starling"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    team: platform
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: "cart-starling"
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:serviceaccounts:shop"}
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:serviceaccounts:checkout"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: "cart-starling"
  namespace: "checkout"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    team: platform
rules:
  - apiGroups: ["discovery.k8s.io"]
    resources: [endpointslices]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: "cart-starling"
  namespace: "checkout"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    team: platform
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: "cart-starling"
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:serviceaccounts:shop"}
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:serviceaccounts:checkout"}
# starling/templates/secret.yaml
---
# As a hook, the Secret does not belong to the release. So `helm rollback` does not bring back an old key, and `helm uninstall` keeps the
# Secret: a new installation can connect to sidecars that still run.
apiVersion: v1
kind: Secret
metadata:
  name: "cart-starling-key"
  namespace: "checkout"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    team: platform
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
stringData:
  "key": "starling1-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaagm2d2"
# starling/templates/service.yaml
---
# The sidecars find each other through this Service. It also lists pods that are not ready, because a sidecar can become ready only
# after it has found others. With appProtocol, a service mesh forwards the connections without inspecting them.
apiVersion: v1
kind: Service
metadata:
  name: "cart-starling"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    team: platform
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    starlingmesh.github.io/cluster: "cart-starling"
  ports:
    - {name: starling, port: 7827, targetPort: 7827, protocol: TCP, appProtocol: tcp}
---
# The sidecars find each other through this Service. It also lists pods that are not ready, because a sidecar can become ready only
# after it has found others. With appProtocol, a service mesh forwards the connections without inspecting them.
apiVersion: v1
kind: Service
metadata:
  name: "cart-starling"
  namespace: "checkout"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    team: platform
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    starlingmesh.github.io/cluster: "cart-starling"
  ports:
    - {name: starling, port: 7827, targetPort: 7827, protocol: TCP, appProtocol: tcp}
# starling/templates/tests/test.yaml
# Pod for `helm test`. It joins the cluster and runs `starling check`, which also calls all members. `helm test --logs` prints its output.
apiVersion: v1
kind: Pod
metadata:
  name: "cart-starling-test"
  namespace: "shop"
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/cluster: cart-starling
    team: platform
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    starlingmesh.github.io/config: "d050d71d40a4ee14"
    starlingmesh.github.io/config-yaml: "admin:\n  socket: /run/starling-admin/admin.sock\ncluster: shop/cart\ndiscovery:\n  sources:\n  - kind: kubernetes\n    namespaces:\n    - shop\n    - checkout\n    port: starling\n    resource: endpointslices\n    services:\n    - cart-starling\nhttp:\n  listen: :7828\nlisten: :7827\nlog:\n  format: json\n  level: ${STARLING_LOG_LEVEL:-info}\nname: ${STARLING_NAME:-}\nsecurity:\n  accept_key: file:/etc/starling/accept_key\n  key: file:/etc/starling/key\nzone: ${STARLING_ZONE:-}\n"
    starlingmesh.github.io/definition: "9211b8597ca2eb53"
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  imagePullSecrets:
    - name: "mirror"
  initContainers:
    - name: starling
      image: "mirror.example.com/starlingmesh/starling:0.14.0"
      imagePullPolicy: IfNotPresent
      args: [agent, --wait-for-name, 1m]
      env:
        - name: GOMEMLIMIT
          valueFrom: {resourceFieldRef: {containerName: starling, resource: limits.memory, divisor: "1"}}
        - name: STARLING_POD
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: STARLING_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        - name: STARLING_NAME
          value: $(STARLING_POD).$(STARLING_NAMESPACE)
        - name: STARLING_LOG_LEVEL
          valueFrom: {fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/log-level']"}}
        - name: STARLING_ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        - name: STARLING_ADMIN_SOCKET
          value: /run/starling-admin/admin.sock
        - name: STARLING_FORWARD_FILE
          value: /etc/starling/forward.yaml
        - name: STARLING_LATEST_CONFIG
          value: /etc/starling/newest.yaml:/etc/starling/latest.yaml:/etc/starling/shared.yaml
      ports:
        - {name: starling, containerPort: 7827, protocol: TCP}
        - {name: starling-http, containerPort: 7828, protocol: TCP}
      startupProbe:
        exec:
          command: [/starling, status, --socket, /run/starling/api.sock]
        periodSeconds: 1
        timeoutSeconds: 5
        failureThreshold: 60
      livenessProbe:
        httpGet: {path: /livez, port: 7828}
        initialDelaySeconds: 300
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 3
      readinessProbe:
        httpGet: {path: /readyz, port: 7828}
        periodSeconds: 2
        timeoutSeconds: 5
      lifecycle:
        preStop:
          exec:
            command: [/starling, drain, --terminating]
      resources:
        limits:
          memory: 128Mi
        requests:
          cpu: 30m
          ephemeral-storage: 50Mi
          memory: 64Mi
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      volumeMounts:
        - {name: starling-socket, mountPath: /run/starling}
        - {name: starling-admin, mountPath: /run/starling-admin}
        - {name: starling-config, mountPath: /etc/starling, readOnly: true}
        - {name: starling-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      restartPolicy: Always
  containers:
    - name: check
      args: [check, --wait, 60s, -c, /etc/starling/config.yaml]
      image: "mirror.example.com/starlingmesh/starling:0.14.0"
      imagePullPolicy: IfNotPresent
      resources:
        limits:
          ephemeral-storage: 1Gi
          memory: 64Mi
        requests:
          cpu: 10m
          ephemeral-storage: 50Mi
          memory: 16Mi
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      env:
        - name: STARLING_SOCKET
          value: /run/starling/api.sock
        - {name: STARLING_ADMIN_SOCKET, value: /run/starling-admin/admin.sock}
      volumeMounts:
        - {name: starling-socket, mountPath: /run/starling, readOnly: true}
        - {name: starling-admin, mountPath: /run/starling-admin, readOnly: true}
        - {name: starling-config, mountPath: /etc/starling, readOnly: true}
        - {name: starling-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
  volumes:
    - name: starling-socket
      emptyDir: {medium: Memory, sizeLimit: 1Mi}
    - name: starling-admin
      emptyDir: {medium: Memory, sizeLimit: 1Mi}
    - name: starling-config
      projected:
        sources:
          - downwardAPI: {items: [{path: config.yaml, fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/config-yaml']"}}]}
          - configMap: {name: "cart-starling", items: [{key: config.yaml, path: shared.yaml}]}
          - configMap:
              name: "cart-starling"
              items: [{key: newest.yaml, path: newest.yaml}, {key: latest.yaml, path: latest.yaml}]
              optional: true
          - secret:
              name: "cart-starling-key"
              items: [{key: "key", path: key}]
          - secret:
              name: "cart-starling-key"
              items: [{key: "accept_key", path: accept_key}]
              optional: true
          - downwardAPI: {items: [{path: forward.yaml, fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/forward']"}}]}
          - secret:
              name: "cart-starling-gateway"
              items: [{key: token, path: gateway_token}, {key: accept_token, path: gateway_accept_token}]
              optional: true
    - name: starling-token
      projected:
        sources:
          - serviceAccountToken: {path: token, expirationSeconds: 3607}
          - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
          - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
# NOTES
# The Starling cluster is called shop/cart.
# 
# Add the sidecar to your own pods: put this label into their templates:
# 
#   starlingmesh.github.io/cluster: "cart-starling"
# 
# The API server needs a few seconds to apply a new policy. Restart pods that were created before, because they have no sidecar.
# 
# List the members of the cluster:
# 
#   kubectl exec -n shop YOUR-POD -c starling -- starling members
# 
# Check that everything works:
# 
#   kubectl starling check -n shop --release cart-starling
# 
# Without the plugin for kubectl:
# 
#   helm test cart -n shop --logs
# 
# The pre-shared key is in the Secret cart-starling-key. Anyone who can read it can join the cluster. The Secret is
# kept when you uninstall the release.
