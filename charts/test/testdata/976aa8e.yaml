# The chart's own settings. Each comment is documentation: README.md and values.schema.json are made of it.

# Not looked at. It is here for `condition: starling.enabled` in a chart that depends on this one.
enabled: true

# The cluster's name: sidecars talk only if theirs are equal. Empty means NAMESPACE/RELEASE.
cluster: ""

# Replaces "starling" in the names of what the chart makes.
nameOverride: ""

# Replaces the whole of them. It is cut after 54 characters.
fullnameOverride: ""

image:
  # Where the image is; nothing is published yet: `make image` builds it under this name.
  repository: ghcr.io/starlingmesh/starling
  # Empty means the chart's appVersion.
  tag: ""
  # sha256:...; counts for more than the tag.
  digest: ""
  # Never, if the image has been loaded onto every node by hand.
  # @schema {"enum": ["Always", "IfNotPresent", "Never"]}
  pullPolicy: IfNotPresent
  # For the demo and `helm test`; your own pods have their own.
  # @schema {"items": {"type": "object", "properties": {"name": {"type": "string"}}, "additionalProperties": false}}
  pullSecrets: []

# The agent's configuration in its own words, see config.example.yaml: what is written here is laid over what the chart writes.
# Sources of addresses here come beside that of discovery.strategy. What the chart decides (cluster, listen, http, admin,
# security, api.socket) has values of its own.
# @schema {"agent": true}
config: {}

discovery:
  # How sidecars find each other. kubernetes: watch the Service's endpoint slices, with a Role. dns: ask for the Service's SRV
  # records, without any right. gossip: by the Service's name and serf. none: by config.discovery.sources alone.
  # @schema {"enum": ["kubernetes", "dns", "gossip", "none"]}
  strategy: kubernetes
  # With kubernetes: what to watch.
  # @schema {"enum": ["endpointslices", "pods"]}
  resource: endpointslices
  # With kubernetes: where, each with a Role; empty means the release's own. ["*"] is everywhere, with a ClusterRole.
  # @schema {"items": {"type": "string"}}
  namespaces: []

security:
  # A Secret with the pre-shared key: kubectl create secret generic NAME --from-literal=key="$(starling keygen)". Empty means
  # that the chart makes one, finds it again at each upgrade, and leaves it when the release goes.
  existingSecret: ""
  # The key's entry in the Secret.
  keyEntry: key
  # While keys change: the entry of a second key that is accepted, too.
  acceptKeyEntry: ""
  certificates:
    # A Secret with tls.crt, tls.key and ca.crt, in place of a pre-shared key. It is read again when it changes.
    existingSecret: ""
    # Any other volume with these three files, such as {csi: ...} of cert-manager's CSI driver.
    # @schema {"type": "object"}
    volume: {}
    # shared: all pods have one certificate. per_node: a pod's name is its certificate's only DNS name; it needs a volume.
    # @schema {"enum": ["shared", "per_node"]}
    identity: shared
    certManager:
      # Lets cert-manager make the Secret, one certificate for all.
      enabled: false
      issuer:
        # Which issuer; mandatory if enabled. Everybody who gets certificates from it can become a member: give it no other use.
        name: ""
        # Issuer or ClusterIssuer.
        kind: Issuer
        # Its API group.
        group: cert-manager.io
      # How long a certificate is valid.
      duration: 2160h
      # How long before its end it is replaced.
      renewBefore: 720h

sidecar:
  # A native sidecar (Kubernetes 1.29): an init container that stays. It starts before the application, ends after it, and lets
  # Jobs complete. false: an ordinary container, and "starling.container" in place of "starling.sidecar".
  native: true
  # Whether a pod is ready only if its sidecar is: once config.bootstrap.expect members are there, and until it drains.
  readiness: true
  # Without native: how long at most the sidecar waits for the application's end before it ends itself.
  waitSeconds: 20
  # How long an application is left alone after its pod was told to end, while its sidecar refuses new calls already and the
  # others learn of it. Needs Kubernetes 1.30; 0: not at all.
  settleSeconds: 2
  # It needs 30 MB with 100 members; Go's garbage collector keeps below nine tenths of the memory limit.
  # @schema {"type": "object"}
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 128Mi}
  # The restricted Pod Security level. The image's own user is 65532; runAsUser can be anything, and need not be set.
  # @schema {"type": "object"}
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    runAsNonRoot: true
    capabilities: {drop: [ALL]}
    seccompProfile: {type: RuntimeDefault}
  # More environment, such as what ${NAME} in config refers to.
  # @schema {"items": {"type": "object"}}
  env: []
  # More volumes of the pods.
  # @schema {"items": {"type": "object"}}
  volumes: []
  # And where the sidecar has them.
  # @schema {"items": {"type": "object"}}
  volumeMounts: []

ports:
  # Where sidecars reach each other.
  # @schema {"minimum": 1, "maximum": 65535}
  starling: 7827
  # Probes and metrics.
  # @schema {"minimum": 1, "maximum": 65535}
  http: 7828
  # With the gossip strategy, TCP and UDP.
  # @schema {"minimum": 1, "maximum": 65535}
  gossip: 7946

service:
  # Of the headless Service.
  # @schema {"additionalProperties": {"type": "string"}}
  annotations: {}

serviceAccount:
  # Whether to make one. Your own pods can use it, or name theirs below.
  create: true
  # Empty means the release's name, or "default" if none is made.
  name: ""
  # Of the ServiceAccount.
  # @schema {"additionalProperties": {"type": "string"}}
  annotations: {}

rbac:
  # Whether to make the Role that the strategy needs, and bind the ServiceAccount to it.
  create: true

podMonitor:
  # Needs the Prometheus operator.
  enabled: false
  # What the Prometheus selects monitors by.
  # @schema {"additionalProperties": {"type": "string"}}
  labels: {}
  # How often to look.
  interval: 30s

networkPolicy:
  # Lets only sidecars of the cluster reach the sidecars' port. It closes all other ports of their pods as well.
  enabled: false
  # Who may read the metrics. Empty means everybody.
  # @schema {"items": {"type": "object"}}
  metricsFrom: []
  # Rules for the applications' own ports.
  # @schema {"items": {"type": "object"}}
  ingress: []

demo:
  # A small cluster to look at. Turn it off when the chart is a dependency of yours.
  enabled: true
  # How many pods.
  replicas: 5
  # Of each pod: the application's own end, and then the sidecar's.
  terminationGracePeriodSeconds: 30
  # Of the demo's application, and of the containers of `helm test`.
  # @schema {"type": "object"}
  resources:
    requests: {cpu: 10m, memory: 16Mi}
    limits: {memory: 64Mi}
  # Of the pods.
  # @schema {"type": "object"}
  podSecurityContext: {}
  # More labels of the pods.
  # @schema {"additionalProperties": {"type": "string"}}
  podLabels: {}
  # More annotations of the pods.
  # @schema {"additionalProperties": {"type": "string"}}
  podAnnotations: {}
  # Of the pods.
  # @schema {"type": "object"}
  nodeSelector: {}
  # Of the pods.
  # @schema {"type": "object"}
  affinity: {}
  # Of the pods.
  # @schema {"items": {"type": "object"}}
  tolerations: []
  # Of the pods.
  # @schema {"items": {"type": "object"}}
  topologySpreadConstraints: []

test:
  # Whether there is a `helm test`. It needs native sidecars.
  enabled: true
  # How long it waits for the others.
  timeoutSeconds: 60
