# starling/templates/configmap.yaml
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
  annotations:
    starlingmesh.github.io/needs: "2e8a61326afbac20"
    starlingmesh.github.io/current: "true"
    starlingmesh.github.io/auto-inject: "false"
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    bootstrap:
      expect: 3
    cluster: shop-production
    discovery:
      sources:
      - kind: kubernetes
        port: starling
        resource: endpointslices
        services:
        - a-name-that-is-much-longer-than-kubernetes-would-ever
    faults:
      allowed: true
    http:
      listen: :17828
    listen: :17827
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
    bootstrap:
      expect: 3
    cluster: shop-production
    discovery:
      sources:
      - kind: kubernetes
        port: starling
        resource: endpointslices
        services:
        - a-name-that-is-much-longer-than-kubernetes-would-ever
    faults:
      allowed: true
    http:
      listen: :17828
    listen: :17827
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
        starlingmesh.github.io/cluster: "a-name-that-is-much-longer-than-kubernetes-would-ever"
      annotations:
        starlingmesh.github.io/config: "d4cf57d7aa2d9306"
        starlingmesh.github.io/config-yaml: "admin:\n  socket: /run/starling-admin/admin.sock\nbootstrap:\n  expect: 3\ncluster: shop-production\ndiscovery:\n  sources:\n  - kind: kubernetes\n    port: starling\n    resource: endpointslices\n    services:\n    - a-name-that-is-much-longer-than-kubernetes-would-ever\nfaults:\n  allowed: true\nhttp:\n  listen: :17828\nlisten: :17827\nlog:\n  format: json\n  level: ${STARLING_LOG_LEVEL:-info}\nname: ${STARLING_NAME:-}\nsecurity:\n  accept_key: file:/etc/starling/accept_key\n  key: file:/etc/starling/key\nzone: ${STARLING_ZONE:-}\n"
        starlingmesh.github.io/definition: "aa18e6e8fa696867"
    spec:
      initContainers:
        - name: starling
          image: "ghcr.io/starlingmesh/starling@sha256:e4f1c70c104eb330f5cd58ba3003ecf2abb20228ea47a2f634b7ab106ee781e6"
          imagePullPolicy: Never
          args: [agent, --wait-for-name, 1m]
          env:
            - name: GOMEMLIMIT
              valueFrom: {resourceFieldRef: {containerName: starling, resource: limits.memory, divisor: "1"}}
            - name: STARLING_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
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
            - name: ROLE
              value: cart
          ports:
            - {name: starling, containerPort: 17827, protocol: TCP}
            - {name: starling-http, containerPort: 17828, protocol: TCP}
          startupProbe:
            exec:
              command: [/starling, status, --socket, /run/starling/api.sock]
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: 17828}
            initialDelaySeconds: 300
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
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
            - mountPath: /etc/ssl
              name: authorities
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
              - configMap: {name: "a-name-that-is-much-longer-than-kubernetes-would-ever", items: [{key: config.yaml, path: shared.yaml}]}
              - configMap:
                  name: "a-name-that-is-much-longer-than-kubernetes-would-ever"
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
                  name: "a-name-that-is-much-longer-than-kubernetes-would-ever-gateway"
                  items: [{key: token, path: gateway_token}, {key: accept_token, path: gateway_accept_token}]
                  optional: true
        - name: starling-token
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
        - emptyDir: {}
          name: authorities
    application:
      env:
        - name: STARLING_SOCKET
          value: /run/starling/api.sock
      volumeMounts:
        - {name: starling-socket, mountPath: /run/starling, readOnly: true}
# starling/templates/demo.yaml
# Demo application with a sidecar. It serves the methods demo.echo and demo.sleep.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever-demo"
  namespace: "shop"
  labels:
    app.kubernetes.io/component: demo
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
spec:
  replicas: 3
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
        starlingmesh.github.io/cluster: a-name-that-is-much-longer-than-kubernetes-would-ever
        team: cart
      annotations:
        a: b
        starlingmesh.github.io/config: d4cf57d7aa2d9306
        starlingmesh.github.io/config-yaml: |
          admin:
            socket: /run/starling-admin/admin.sock
          bootstrap:
            expect: 3
          cluster: shop-production
          discovery:
            sources:
            - kind: kubernetes
              port: starling
              resource: endpointslices
              services:
              - a-name-that-is-much-longer-than-kubernetes-would-ever
          faults:
            allowed: true
          http:
            listen: :17828
          listen: :17827
          log:
            format: json
            level: ${STARLING_LOG_LEVEL:-info}
          name: ${STARLING_NAME:-}
          security:
            accept_key: file:/etc/starling/accept_key
            key: file:/etc/starling/key
          zone: ${STARLING_ZONE:-}
        starlingmesh.github.io/definition: aa18e6e8fa696867
    spec:
      automountServiceAccountToken: false
      imagePullSecrets:
        - {"name":"registry"}
      securityContext:
        fsGroup: 7
        runAsUser: 1234567890
      nodeSelector:
        kubernetes.io/os: linux
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: a
                operator: Exists
      tolerations:
        - operator: Exists
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/component: demo
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
      terminationGracePeriodSeconds: 30
      initContainers:
        - name: starling
          image: "ghcr.io/starlingmesh/starling@sha256:e4f1c70c104eb330f5cd58ba3003ecf2abb20228ea47a2f634b7ab106ee781e6"
          imagePullPolicy: Never
          args: [agent, --wait-for-name, 1m]
          env:
            - name: GOMEMLIMIT
              valueFrom: {resourceFieldRef: {containerName: starling, resource: limits.memory, divisor: "1"}}
            - name: STARLING_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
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
            - name: ROLE
              value: cart
          ports:
            - {name: starling, containerPort: 17827, protocol: TCP}
            - {name: starling-http, containerPort: 17828, protocol: TCP}
          startupProbe:
            exec:
              command: [/starling, status, --socket, /run/starling/api.sock]
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: 17828}
            initialDelaySeconds: 300
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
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
            - mountPath: /etc/ssl
              name: authorities
          restartPolicy: Always
      containers:
        - name: demo
          args: [demo-app]
          image: "ghcr.io/starlingmesh/starling@sha256:e4f1c70c104eb330f5cd58ba3003ecf2abb20228ea47a2f634b7ab106ee781e6"
          imagePullPolicy: Never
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
      volumes:
        - name: starling-socket
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: starling-admin
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: starling-config
          projected:
            sources:
              - downwardAPI: {items: [{path: config.yaml, fieldRef: {fieldPath: "metadata.annotations['starlingmesh.github.io/config-yaml']"}}]}
              - configMap: {name: "a-name-that-is-much-longer-than-kubernetes-would-ever", items: [{key: config.yaml, path: shared.yaml}]}
              - configMap:
                  name: "a-name-that-is-much-longer-than-kubernetes-would-ever"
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
                  name: "a-name-that-is-much-longer-than-kubernetes-would-ever-gateway"
                  items: [{key: token, path: gateway_token}, {key: accept_token, path: gateway_accept_token}]
                  optional: true
        - name: starling-token
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
        - emptyDir: {}
          name: authorities
# starling/templates/monitoring.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    prometheus: main
spec:
  # Alert rules for Prometheus. To use them without the chart, add this file to rule_files.
  #
  # The rules compare nodes that have the same job label, so each cluster needs a job of its own.
  groups:
    - name: starling
      rules:
        - alert: StarlingNodeDown
          expr: up == 0 and on (job) count by (job) (starling_build_info) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: The sidecar {{ $labels.instance }} does not respond
            action: Read the end of its log, and restart it.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#a-node-is-down
  
        # The second line notices a node that finds no others, because discovery returns nothing.
        - alert: StarlingNodeNotJoined
          expr: |
            starling_joined == 0 and starling_draining == 0
            or sum without (status) (starling_members{status="alive"}) == 1 and on (job) count by (job) (starling_build_info) > 1
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} has not joined its cluster"
            action: Run `starling check` on the node. It shows the reason and what to do about it.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#a-node-is-not-ready-or-stays-alone
  
        - alert: StarlingNodeDrains
          expr: starling_draining == 1
          for: 30m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} has rejected new calls for 30 minutes"
            action: Run `starling drain --undo` on the node.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#a-node-rejects-new-calls
  
        # During a deployment, the numbers change all the time, and Prometheus reads the nodes one after another. So the rule reports only nodes
        # that have seen more members for two minutes than another one has ever seen in this time.
        - alert: StarlingPartitioned
          expr: |
            max by (job) (min_over_time(starling_members{status="alive"}[2m]) and starling_members offset 2m)
            > min by (job) (max_over_time(starling_members{status="alive"}[2m]) and starling_members offset 2m)
            or max by (job) (starling_majority == 0) == 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: The nodes of {{ $labels.job }} see different members, or less than half of them
            action: Compare `starling members` on a node of each side. `starling members --why` shows why a member is down.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#nodes-see-different-members
  
        - alert: StarlingProblem
          expr: max by (job, check) (starling_problems{check!~"joined|faults|cpu|partition"}) > 0
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: Nodes of {{ $labels.job }} report a problem ({{ $labels.check }})
            action: Run `starling top`. It shows the nodes with this problem. `starling check` on one of them explains it.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#nodes-report-a-problem
  
        - alert: StarlingCertificateExpires
          expr: |
            starling_certificate_expiration_timestamp_seconds - time() < 86400
            and ignoring (check) starling_problems{check="certificate"} > 0
          labels: {severity: critical}
          annotations:
            summary: The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
            action: Issue a new certificate. The sidecar reads it without a restart. If it expires, other nodes reject this one.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#a-certificate-expires
  
        - alert: StarlingCallsFail
          expr: |
            sum by (job, verdict) (rate(starling_rpc_app_verdict_total{verdict=~"no_handler|overloaded|handler_gone|timed_out|unreachable|lost|result_lost"}[5m]))
            / ignoring (verdict) group_left sum by (job) (rate(starling_rpc_app_verdict_total[5m])) > 0.05
            or # Sidecars before 0.12.0 have only the counter that includes built-in methods.
            sum by (job, verdict) (rate(starling_rpc_verdict_total{verdict=~"no_handler|overloaded|handler_gone|timed_out|unreachable|lost|result_lost"}[5m]) unless rate(starling_rpc_app_verdict_total[5m]))
            / ignoring (verdict) group_left sum by (job) (rate(starling_rpc_verdict_total[5m])) > 0.05
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $value | humanizePercentage }} of the calls in {{ $labels.job }} end with {{ $labels.verdict }}"
            action: Run `starling errors {{ $labels.verdict }}`.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#calls-fail
  
        - alert: StarlingMessagesLost
          expr: sum by (job, instance, reason) (increase(starling_rpc_dropped_total{reason=~"event_queue_full|cast_overloaded|broadcast_lost"}[10m])) > 0
          for: 1m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} lost messages ({{ $labels.reason }})"
            action: >-
              With event_queue_full and cast_overloaded, an application reads too slowly. With broadcast_lost, the node was disconnected or overloaded.
              Subscribers have received a gap.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#subscribers-miss-messages
  
        - alert: StarlingDiscoveryFails
          expr: starling_discovery_source_ok == 0
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: The discovery source {{ $labels.source }} fails on {{ $labels.instance }}
            action: Run `starling discover`. Connected nodes stay connected, but new ones may not find the cluster.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#a-discovery-source-fails
  
        - alert: StarlingOverloaded
          expr: |
            min_over_time(starling_overlay_health[10m]) > 0
            or max without (check) (min_over_time(starling_problems{check="cpu"}[10m])) > 0
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} has too little CPU time"
            action: Run `starling check` on the node. It shows whether to raise the CPU limit of the sidecar, or to find what uses the CPU of the machine.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#a-node-has-too-little-cpu-time
  
        - alert: StarlingMemoryNearlyUsed
          expr: starling_memory_budget_bytes{value="used"} / ignoring (value) starling_memory_budget_bytes{value="limit"} > 0.8
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory for messages"
            action: Large calls fail. Raise the memory limit, or find the application that reads too slowly with `starling status`.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#a-sidecar-needs-too-much-memory
  
        - alert: StarlingSeveralVersions
          expr: count by (job) (count by (job, version) (starling_build_info)) > 1
          for: 1d
          labels: {severity: info}
          annotations:
            summary: The nodes of {{ $labels.job }} have had different versions for a day
            action: Finish the upgrade.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#nodes-run-different-versions
  
        - alert: StarlingFaultActive
          expr: starling_faults > 0
          for: 10m
          labels: {severity: info}
          annotations:
            summary: "`starling fault {{ $labels.kind }}` has disturbed {{ $labels.instance }} for 10 minutes"
            action: Run `starling fault clear` on the node.
            runbook_url: https://github.com/starlingmesh/starling/blob/main/docs/troubleshooting.md#a-fault-is-active
  
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever-dashboard"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    grafana_dashboard: "1"
    helm.sh/chart: starling-0.14.0
data:
  starling.json: |
    {
     "title": "Starling",
     "uid": "starling",
     "schemaVersion": 39,
     "tags": [
      "starling"
     ],
     "time": {
      "from": "now-1h",
      "to": "now"
     },
     "refresh": "30s",
     "editable": true,
     "templating": {
      "list": [
       {
        "name": "source",
        "label": "Data source",
        "type": "datasource",
        "query": "prometheus"
       },
       {
        "name": "job",
        "label": "Cluster",
        "type": "query",
        "datasource": {
         "type": "prometheus",
         "uid": "${source}"
        },
        "query": {
         "query": "label_values(starling_build_info, job)",
         "refId": "job"
        },
        "refresh": 2
       }
      ]
     },
     "panels": [
      {
       "id": 1,
       "title": "Members",
       "type": "timeseries",
       "description": "The two lines for alive members differ during a partition.",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 0,
        "y": 0,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "max by (status) (starling_members{job=\"$job\"})",
         "legendFormat": "{{status}}",
         "range": true
        },
        {
         "refId": "B",
         "expr": "min(starling_members{job=\"$job\", status=\"alive\"})",
         "legendFormat": "alive on the node that sees the fewest",
         "range": true
        }
       ]
      },
      {
       "id": 2,
       "title": "Nodes that are not ready",
       "type": "timeseries",
       "description": "Run `starling check` on the node.",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 8,
        "y": 0,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "starling_ready{job=\"$job\"} == 0",
         "legendFormat": "{{instance}}",
         "range": true
        }
       ]
      },
      {
       "id": 3,
       "title": "Problems",
       "type": "timeseries",
       "description": "Run `starling check` on the node.",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 16,
        "y": 0,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (check) (starling_problems{job=\"$job\"})",
         "legendFormat": "{{check}}",
         "range": true
        }
       ]
      },
      {
       "id": 4,
       "title": "Results of calls",
       "type": "timeseries",
       "description": "`starling errors VERDICT` explains a verdict.",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 0,
        "y": 7,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "ops",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (verdict) (rate(starling_rpc_verdict_total{job=\"$job\"}[$__rate_interval])) > 0",
         "legendFormat": "{{verdict}}",
         "range": true
        }
       ]
      },
      {
       "id": 5,
       "title": "Time until a result",
       "type": "timeseries",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 8,
        "y": 7,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "histogram_quantile(0.5, sum by (le, method) (rate(starling_rpc_call_seconds_bucket{job=\"$job\"}[$__rate_interval])))",
         "legendFormat": "{{method}} median",
         "range": true
        },
        {
         "refId": "B",
         "expr": "histogram_quantile(0.99, sum by (le, method) (rate(starling_rpc_call_seconds_bucket{job=\"$job\"}[$__rate_interval])))",
         "legendFormat": "{{method}} 99 %",
         "range": true
        }
       ]
      },
      {
       "id": 6,
       "title": "Time in handlers, 99 %",
       "type": "timeseries",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 16,
        "y": 7,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "histogram_quantile(0.99, sum by (le, method) (rate(starling_rpc_handler_seconds_bucket{job=\"$job\"}[$__rate_interval])))",
         "legendFormat": "{{method}}",
         "range": true
        }
       ]
      },
      {
       "id": 7,
       "title": "Lost messages",
       "type": "timeseries",
       "description": "Subscribers receive a gap for these.",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 0,
        "y": 14,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (instance, reason) (increase(starling_rpc_dropped_total{job=\"$job\", reason=~\"event_queue_full|cast_overloaded|broadcast_lost\"}[$__rate_interval])) > 0",
         "legendFormat": "{{instance}} {{reason}}",
         "range": true
        }
       ]
      },
      {
       "id": 8,
       "title": "Round trips between nodes, 99 %",
       "type": "timeseries",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 8,
        "y": 14,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "s",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "histogram_quantile(0.99, sum by (le, instance) (rate(starling_overlay_round_trip_seconds_bucket{job=\"$job\"}[$__rate_interval])))",
         "legendFormat": "{{instance}}",
         "range": true
        }
       ]
      },
      {
       "id": 9,
       "title": "Changes of members",
       "type": "timeseries",
       "description": "Each node counts each change.",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 16,
        "y": 14,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "short",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (event) (increase(starling_member_changes_total{job=\"$job\", event!=\"updated\"}[$__rate_interval]))",
         "legendFormat": "{{event}}",
         "range": true
        }
       ]
      },
      {
       "id": 10,
       "title": "CPU",
       "type": "timeseries",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 0,
        "y": 21,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "percentunit",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "rate(process_cpu_seconds_total{job=\"$job\"}[$__rate_interval])",
         "legendFormat": "{{instance}}",
         "range": true
        }
       ]
      },
      {
       "id": 11,
       "title": "Memory",
       "type": "timeseries",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 8,
        "y": 21,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "bytes",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "process_resident_memory_bytes{job=\"$job\"}",
         "legendFormat": "{{instance}}",
         "range": true
        }
       ]
      },
      {
       "id": 12,
       "title": "Traffic between nodes",
       "type": "timeseries",
       "description": "",
       "datasource": {
        "type": "prometheus",
        "uid": "${source}"
       },
       "gridPos": {
        "x": 16,
        "y": 21,
        "w": 8,
        "h": 7
       },
       "fieldConfig": {
        "defaults": {
         "unit": "Bps",
         "min": 0
        },
        "overrides": []
       },
       "targets": [
        {
         "refId": "A",
         "expr": "sum by (instance) (rate(starling_overlay_bytes_total{job=\"$job\", direction=\"out\"}[$__rate_interval]))",
         "legendFormat": "{{instance}}",
         "range": true
        }
       ]
      }
     ]
    }
# starling/templates/networkpolicy.yaml
---
# A NetworkPolicy applies to whole pods, so it also blocks the ports of the applications. Open them with networkPolicy.ingress.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever"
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
      starlingmesh.github.io/cluster: "a-name-that-is-much-longer-than-kubernetes-would-ever"
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              starlingmesh.github.io/cluster: "a-name-that-is-much-longer-than-kubernetes-would-ever"
      ports:
        - {port: 17827, protocol: TCP}
        - {port: 15008, protocol: TCP} # In Istio's ambient mode, the connections arrive through a tunnel on this port.
    # In Istio's ambient mode, the probes of the kubelet come from these addresses.
    - from:
        - ipBlock: {cidr: 169.254.7.127/32}
        - ipBlock: {cidr: "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"}
    - ports:
        - {port: 17828, protocol: TCP}
# starling/templates/podconfig.yaml
---
# Only pods of 0.4.0 use this ConfigMap. It is listed so that a tool that prunes keeps it. It is a hook as it was in
# 0.4.0, because Helm does not adopt an existing object.
apiVersion: v1
kind: ConfigMap
metadata:
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever-config-63ad709311"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/config-of: a-name-that-is-much-longer-than-kubernetes-would-ever
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    admin:
      socket: /run/starling-admin/admin.sock
    bootstrap:
      expect: 3
    cluster: shop-production
    discovery:
      sources:
      - kind: kubernetes
        port: starling
        resource: endpointslices
        services:
        - a-name-that-is-much-longer-than-kubernetes-would-ever
    faults:
      allowed: true
    http:
      listen: :17828
    listen: :17827
    log:
      format: json
      level: ${STARLING_LOG_LEVEL:-info}
    name: ${STARLING_NAME:-}
    security:
      accept_key: file:/etc/starling/accept_key
      key: file:/etc/starling/key
    zone: ${STARLING_ZONE:-}
# starling/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    prometheus: main
spec:
  selector:
    matchLabels:
      starlingmesh.github.io/cluster: "a-name-that-is-much-longer-than-kubernetes-would-ever"
  namespaceSelector:
    matchNames: ["shop"]
  podMetricsEndpoints:
    - port: starling-http
      path: /metrics
      interval: "15s"
# starling/templates/rbac.yaml
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
rules:
  - apiGroups: ["discovery.k8s.io"]
    resources: [endpointslices]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever"
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:serviceaccounts:shop"}
# starling/templates/service.yaml
---
# The sidecars find each other through this Service. It also lists pods that are not ready, because a sidecar can become ready only
# after it has found others. With appProtocol, a service mesh forwards the connections without inspecting them.
apiVersion: v1
kind: Service
metadata:
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
  annotations:
    a: b
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    starlingmesh.github.io/cluster: "a-name-that-is-much-longer-than-kubernetes-would-ever"
  ports:
    - {name: starling, port: 17827, targetPort: 17827, protocol: TCP, appProtocol: tcp}
# starling/templates/tests/test.yaml
# Pod for `helm test`. It joins the cluster and runs `starling check`, which also calls all members. `helm test --logs` prints its output.
apiVersion: v1
kind: Pod
metadata:
  name: "a-name-that-is-much-longer-than-kubernetes-would-ever-test"
  namespace: "shop"
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: cart
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: starling
    app.kubernetes.io/version: 0.14.0
    helm.sh/chart: starling-0.14.0
    starlingmesh.github.io/cluster: a-name-that-is-much-longer-than-kubernetes-would-ever
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    starlingmesh.github.io/config: "d4cf57d7aa2d9306"
    starlingmesh.github.io/config-yaml: "admin:\n  socket: /run/starling-admin/admin.sock\nbootstrap:\n  expect: 3\ncluster: shop-production\ndiscovery:\n  sources:\n  - kind: kubernetes\n    port: starling\n    resource: endpointslices\n    services:\n    - a-name-that-is-much-longer-than-kubernetes-would-ever\nfaults:\n  allowed: true\nhttp:\n  listen: :17828\nlisten: :17827\nlog:\n  format: json\n  level: ${STARLING_LOG_LEVEL:-info}\nname: ${STARLING_NAME:-}\nsecurity:\n  accept_key: file:/etc/starling/accept_key\n  key: file:/etc/starling/key\nzone: ${STARLING_ZONE:-}\n"
    starlingmesh.github.io/definition: "aa18e6e8fa696867"
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  imagePullSecrets:
    - {"name":"registry"}
  securityContext:
    fsGroup: 7
    runAsUser: 1234567890
  nodeSelector:
    kubernetes.io/os: linux
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - matchExpressions:
          - key: a
            operator: Exists
  tolerations:
    - operator: Exists
  topologySpreadConstraints:
    - labelSelector:
        matchLabels:
          app.kubernetes.io/component: demo
      maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
  initContainers:
    - name: starling
      image: "ghcr.io/starlingmesh/starling@sha256:e4f1c70c104eb330f5cd58ba3003ecf2abb20228ea47a2f634b7ab106ee781e6"
      imagePullPolicy: Never
      args: [agent, --wait-for-name, 1m]
      env:
        - name: GOMEMLIMIT
          valueFrom: {resourceFieldRef: {containerName: starling, resource: limits.memory, divisor: "1"}}
        - name: STARLING_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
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
        - name: ROLE
          value: cart
      ports:
        - {name: starling, containerPort: 17827, protocol: TCP}
        - {name: starling-http, containerPort: 17828, protocol: TCP}
      startupProbe:
        exec:
          command: [/starling, status, --socket, /run/starling/api.sock]
        periodSeconds: 1
        timeoutSeconds: 5
        failureThreshold: 60
      livenessProbe:
        httpGet: {path: /livez, port: 17828}
        initialDelaySeconds: 300
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 3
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
        - mountPath: /etc/ssl
          name: authorities
      restartPolicy: Always
  containers:
    - name: check
      args: [check, --wait, 120s, -c, /etc/starling/config.yaml]
      image: "ghcr.io/starlingmesh/starling@sha256:e4f1c70c104eb330f5cd58ba3003ecf2abb20228ea47a2f634b7ab106ee781e6"
      imagePullPolicy: Never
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
          - configMap: {name: "a-name-that-is-much-longer-than-kubernetes-would-ever", items: [{key: config.yaml, path: shared.yaml}]}
          - configMap:
              name: "a-name-that-is-much-longer-than-kubernetes-would-ever"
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
              name: "a-name-that-is-much-longer-than-kubernetes-would-ever-gateway"
              items: [{key: token, path: gateway_token}, {key: accept_token, path: gateway_accept_token}]
              optional: true
    - name: starling-token
      projected:
        sources:
          - serviceAccountToken: {path: token, expirationSeconds: 3607}
          - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
          - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
    - emptyDir: {}
      name: authorities
# NOTES
# The Starling cluster is called shop-production.
# 
# Call all demo nodes:
# 
#   kubectl exec -n shop deploy/a-name-that-is-much-longer-than-kubernetes-would-ever-demo -c starling -- starling multicall demo.echo hello
# 
# Add the sidecar to your own pods:
# 
#   kubectl get configmap -n shop a-name-that-is-much-longer-than-kubernetes-would-ever -o jsonpath='{.data.pod\.yaml}' > pod.yaml
#   starling inject --pod pod.yaml -f your.yaml | kubectl apply -n shop -f -
# 
# Or change a Deployment in place, with the plugin for kubectl:
# 
#   kubectl starling inject -n shop --release a-name-that-is-much-longer-than-kubernetes-would-ever deployment/YOUR-DEPLOYMENT
# 
# List the members of the cluster:
# 
#   kubectl exec -n shop deploy/a-name-that-is-much-longer-than-kubernetes-would-ever-demo -c starling -- starling members
# 
# Check that everything works:
# 
#   kubectl starling check -n shop --release a-name-that-is-much-longer-than-kubernetes-would-ever
# 
# Without the plugin for kubectl:
# 
#   helm test cart -n shop --logs
