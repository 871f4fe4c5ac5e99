{{- range include "starling.namespaces" . | fromJsonArray }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "starling.fullname" $ | quote }}
  namespace: {{ . | quote }}
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
data:
  config.yaml: |
    {{- include "starling.config" $ | nindent 4 }}
  pod.yaml: |
    # Use this to add the sidecar to your own pods: starling inject --pod FILE -f MANIFEST
    {{- include "starling.pod" $ | nindent 4 }}
{{- end }}
