{{- if not (or .Values.security.existingSecret (include "starling.certificates" .)) }}
{{- $key := include "starling.key" . }}
{{- range include "starling.namespaces" . | fromJsonArray }}
{{- if not (lookup "v1" "Secret" . (include "starling.keySecret" $)) }}
---
# As a hook, the Secret does not belong to the release. So `helm rollback` does not bring back an old key, and `helm uninstall` keeps the
# Secret: a new installation can connect to sidecars that still run.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "starling.keySecret" $ | quote }}
  namespace: {{ . | quote }}
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
stringData:
  {{ quote $.Values.security.keyEntry }}: {{ $key | quote }}
{{- end }}
{{- end }}
{{- end }}
