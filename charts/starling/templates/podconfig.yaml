{{- range include "starling.namespaces" . | fromJsonArray }}
---
# As a hook, this ConfigMap does not belong to the release. So it stays for its pods after an upgrade or a rollback.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "starling.podConfig" $ | quote }}
  namespace: {{ . | quote }}
  labels:
    {{- include "starling.labelsWith" (list $ (dict "starlingmesh.github.io/config-of" (include "starling.fullname" $))) | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    {{- include "starling.config" $ | nindent 4 }}
{{- end }}
