{{- if .Values.networkPolicy.enabled }}
{{- range include "starling.namespaces" . | fromJsonArray }}
---
# A NetworkPolicy applies to whole pods, so it also blocks the ports of the applications. Open them with networkPolicy.ingress.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "starling.fullname" $ | quote }}
  namespace: {{ . | quote }}
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "starling.selector" $ | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "starling.selector" $ | nindent 14 }}
          {{- if has "*" $.Values.discovery.namespaces }}
          namespaceSelector: {}
          {{- else if include "starling.several" $ }}
          namespaceSelector:
            matchExpressions:
              - {key: kubernetes.io/metadata.name, operator: In, values: {{ include "starling.watched" $ }}}
          {{- end }}
      ports:
        - {port: {{ int $.Values.ports.starling }}, protocol: TCP}
        {{- if eq $.Values.discovery.strategy "gossip" }}
        - {port: {{ int $.Values.ports.gossip }}, protocol: TCP}
        - {port: {{ int $.Values.ports.gossip }}, protocol: UDP}
        {{- end }}
        - {port: 15008, protocol: TCP} # In Istio's ambient mode, the connections arrive through a tunnel on this port.
        - {port: 4143, protocol: TCP} # Linkerd has its tunnel here.
    # In Istio's ambient mode, the probes of the kubelet come from these addresses.
    - from:
        - ipBlock: {cidr: 169.254.7.127/32}
        - ipBlock: {cidr: "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"}
    - ports:
        - {port: {{ int $.Values.ports.http }}, protocol: TCP}
      {{- with $.Values.networkPolicy.metricsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- $g := include "starling.gateway" $ | fromYaml }}
    {{- if $g.enabled }}
    - ports:
        - {port: {{ int $g.port }}, protocol: TCP}
      {{- with $.Values.networkPolicy.gatewayFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- with $.Values.networkPolicy.ingress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
