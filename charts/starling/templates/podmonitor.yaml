{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "starling.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "starling.labelsWith" (list . .Values.podMonitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "starling.selector" . | nindent 6 }}
  namespaceSelector:
    matchNames: {{ include "starling.namespaces" . }}
  podMetricsEndpoints:
    - port: starling-http
      path: /metrics
      interval: {{ .Values.podMonitor.interval | quote }}
{{- end }}
