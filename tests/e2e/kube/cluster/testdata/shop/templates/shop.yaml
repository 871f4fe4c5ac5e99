apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: shop}}
  template:
    metadata:
      labels:
        app: shop
        {{- include "starling.podLabels" .Subcharts.starling | nindent 8 }}
    spec:
      {{- include "shop.pod" (dict "root" . "does" "serve") | nindent 6 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: shop}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: shop}}
{{- if .Values.load }}
---
apiVersion: v1
kind: Pod
metadata:
  name: load
  labels:
    {{- include "starling.podLabels" .Subcharts.starling | nindent 4 }}
spec:
  {{- include "shop.pod" (dict "root" . "does" "load") | nindent 2 }}
{{- end }}
