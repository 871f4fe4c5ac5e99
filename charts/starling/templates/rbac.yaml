{{- if and .Values.rbac.create (eq .Values.discovery.strategy "kubernetes") }}
{{- $all := has "*" .Values.discovery.namespaces }}
{{- $kind := ternary "ClusterRole" "Role" $all }}
{{- $name := ternary (include "starling.clusterName" .) (include "starling.fullname" .) $all }}
{{- range ternary (list "") (include "starling.namespaces" . | fromJsonArray) $all }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $name | quote }}
  {{- with . }}
  namespace: {{ . | quote }}
  {{- end }}
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
rules:
  - apiGroups: [{{ eq $.Values.discovery.resource "pods" | ternary "" "discovery.k8s.io" | quote }}]
    resources: [{{ $.Values.discovery.resource }}]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ $name | quote }}
  {{- with . }}
  namespace: {{ . | quote }}
  {{- end }}
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: {{ $name | quote }}
subjects:
  {{- if $.Values.rbac.subjects }}
  {{- toYaml $.Values.rbac.subjects | nindent 2 }}
  {{- else if $all }}
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:serviceaccounts"}
  {{- else }}
  {{- range include "starling.watched" $ | fromJsonArray }}
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:serviceaccounts:{{ . }}"}
  {{- end }}
  {{- end }}
{{- end }}
{{- end }}
