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
  annotations:
    starlingmesh.github.io/needs: "bc6beb3a6788da19"
    starlingmesh.github.io/current: "true"
    starlingmesh.github.io/auto-inject: "false"
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: everywhere
    discovery:
      sources:
      - kind: dns
        names:
        - _starling._tcp.cart-starling.shop.svc
        - _starling._tcp.cart-starling.checkout.svc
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
    cluster: everywhere
    discovery:
      sources:
      - kind: dns
        names:
        - _starling._tcp.cart-starling.shop.svc
        - _starling._tcp.cart-starling.checkout.svc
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
        starlingmesh.github.io/config: "daf427cab3dccb30"
        starlingmesh.github.io/config-yaml: "admin:\n  socket: /run/starling-admin/admin.sock\ncluster: everywhere\ndiscovery:\n  sources:\n  - kind: dns\n    names:\n    - _starling._tcp.cart-starling.shop.svc\n    - _starling._tcp.cart-starling.checkout.svc\nhttp:\n  listen: :7828\nlisten: :7827\nlog:\n  format: json\n  level: ${STARLING_LOG_LEVEL:-info}\nname: ${STARLING_NAME:-}\nsecurity:\n  accept_key: file:/etc/starling/accept_key\n  key: file:/etc/starling/key\nzone: ${STARLING_ZONE:-}\n"
        starlingmesh.github.io/definition: "71e3c806682e01a8"
    spec:
      initContainers:
        - name: starling
          image: "ghcr.io/starlingmesh/starling:0.14.0"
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
                  name: "given"
                  items: [{key: "key", path: key}]
              - secret:
                  name: "given"
                  items: [{key: "accept_key", path: accept_key}]
                  optional: true
              - downwardAPI: {items: [{path: forward.yaml, fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/forward']"}}]}
              - secret:
                  name: "cart-starling-gateway"
                  items: [{key: token, path: gateway_token}, {key: accept_token, path: gateway_accept_token}]
                  optional: true
    application:
      env:
        - name: STARLING_SOCKET
          value: /run/starling/api.sock
      volumeMounts:
        - {name: starling-socket, mountPath: /run/starling, readOnly: true}
      lifecycle:
        preStop:
          sleep: {seconds: 2}
# starling/templates/demo.yaml
# Demo application with a sidecar. It serves the methods demo.echo and demo.sleep.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "cart-starling-demo"
  namespace: "shop"
  labels:
    app.kubernetes.io/component: demo
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
spec:
  replicas: 5
  selector:
    matchLabels:
      app.kubernetes.io/component: demo
      app.kubernetes.io/instance: cart
  template:
    metadata:
      labels:
        app.kubernetes.io/component: demo
        app.kubernetes.io/instance: cart
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: starling
        app.kubernetes.io/version: 0.14.0
        helm.sh/chart: starling-0.14.0
        starlingmesh.github.io/cluster: cart-starling
      annotations:
        starlingmesh.github.io/config: daf427cab3dccb30
        starlingmesh.github.io/config-yaml: |
          admin:
            socket: /run/starling-admin/admin.sock
          cluster: everywhere
          discovery:
            sources:
            - kind: dns
              names:
              - _starling._tcp.cart-starling.shop.svc
              - _starling._tcp.cart-starling.checkout.svc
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
        starlingmesh.github.io/definition: 71e3c806682e01a8
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      initContainers:
        - name: starling
          image: "ghcr.io/starlingmesh/starling:0.14.0"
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
          restartPolicy: Always
      containers:
        - name: demo
          args: [demo-app]
          image: "ghcr.io/starlingmesh/starling:0.14.0"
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
          volumeMounts:
            - {name: starling-socket, mountPath: /run/starling, readOnly: true}
          lifecycle:
            preStop:
              sleep: {seconds: 2}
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
                  name: "given"
                  items: [{key: "key", path: key}]
              - secret:
                  name: "given"
                  items: [{key: "accept_key", path: accept_key}]
                  optional: true
              - downwardAPI: {items: [{path: forward.yaml, fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/forward']"}}]}
              - secret:
                  name: "cart-starling-gateway"
                  items: [{key: token, path: gateway_token}, {key: accept_token, path: gateway_accept_token}]
                  optional: true
# starling/templates/networkpolicy.yaml
---
# A NetworkPolicy applies to whole pods, so it also blocks the ports of the applications. Open them with networkPolicy.ingress.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "cart-starling"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
spec:
  podSelector:
    matchLabels:
      starlingmesh.github.io/cluster: "cart-starling"
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              starlingmesh.github.io/cluster: "cart-starling"
          namespaceSelector:
            matchExpressions:
              - {key: kubernetes.io/metadata.name, operator: In, values: ["shop","checkout"]}
      ports:
        - {port: 7827, protocol: TCP}
        - {port: 15008, protocol: TCP} # In Istio's ambient mode, the connections arrive through a tunnel on this port.
    # In Istio's ambient mode, the probes of the kubelet come from these addresses.
    - from:
        - ipBlock: {cidr: 169.254.7.127/32}
        - ipBlock: {cidr: "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"}
    - ports:
        - {port: 7828, protocol: TCP}
# starling/templates/podconfig.yaml
---
# Only pods of 0.4.0 use this ConfigMap. It is listed so that a tool that prunes keeps it. It is a hook as it was in
# 0.4.0, because Helm does not adopt an existing object.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "cart-starling-config-91f9835227"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/config-of: cart-starling
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: everywhere
    discovery:
      sources:
      - kind: dns
        names:
        - _starling._tcp.cart-starling.shop.svc
        - _starling._tcp.cart-starling.checkout.svc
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
  name: "cart-starling-config-a2d6f876bf"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/config-of: cart-starling
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: everywhere
    discovery:
      sources:
      - kind: dns
        names:
        - _starling._tcp.cart-starling.shop.svc
        - _starling._tcp.cart-starling.checkout.svc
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
  name: "cart-starling-config-e5681fdc7d"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/config-of: cart-starling
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    cluster: everywhere
    discovery:
      sources:
      - kind: dns
        names:
        - _starling._tcp.cart-starling.shop.svc
        - _starling._tcp.cart-starling.checkout.svc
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
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    starlingmesh.github.io/config: "daf427cab3dccb30"
    starlingmesh.github.io/config-yaml: "admin:\n  socket: /run/starling-admin/admin.sock\ncluster: everywhere\ndiscovery:\n  sources:\n  - kind: dns\n    names:\n    - _starling._tcp.cart-starling.shop.svc\n    - _starling._tcp.cart-starling.checkout.svc\nhttp:\n  listen: :7828\nlisten: :7827\nlog:\n  format: json\n  level: ${STARLING_LOG_LEVEL:-info}\nname: ${STARLING_NAME:-}\nsecurity:\n  accept_key: file:/etc/starling/accept_key\n  key: file:/etc/starling/key\nzone: ${STARLING_ZONE:-}\n"
    starlingmesh.github.io/definition: "71e3c806682e01a8"
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  initContainers:
    - name: starling
      image: "ghcr.io/starlingmesh/starling:0.14.0"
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
      restartPolicy: Always
  containers:
    - name: check
      args: [check, --wait, 60s, -c, /etc/starling/config.yaml]
      image: "ghcr.io/starlingmesh/starling:0.14.0"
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
              name: "given"
              items: [{key: "key", path: key}]
          - secret:
              name: "given"
              items: [{key: "accept_key", path: accept_key}]
              optional: true
          - downwardAPI: {items: [{path: forward.yaml, fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/forward']"}}]}
          - secret:
              name: "cart-starling-gateway"
              items: [{key: token, path: gateway_token}, {key: accept_token, path: gateway_accept_token}]
              optional: true
# NOTES
# The Starling cluster is called everywhere.
# 
# Call all demo nodes:
# 
#   kubectl exec -n shop deploy/cart-starling-demo -c starling -- starling multicall demo.echo hello
# 
# Add the sidecar to your own pods:
# 
#   kubectl get configmap -n shop cart-starling -o jsonpath='{.data.pod\.yaml}' > pod.yaml
#   starling inject --pod pod.yaml -f your.yaml | kubectl apply -n shop -f -
# 
# Or change a Deployment in place, with the plugin for kubectl:
# 
#   kubectl starling inject -n shop --release cart-starling deployment/YOUR-DEPLOYMENT
# 
# List the members of the cluster:
# 
#   kubectl exec -n shop deploy/cart-starling-demo -c starling -- starling members
# 
# Check that everything works:
# 
#   kubectl starling check -n shop --release cart-starling
# 
# Without the plugin for kubectl:
# 
#   helm test cart -n shop --logs
