{{- $config := include "starling.configFor" (list (include "starling.runningConfig" . | fromYaml) "0.4.0") }}
{{- $names := include "starling.earlierConfigMaps" . | fromJsonArray }}
{{- $named := default list .Values.sidecar.earlierConfigMaps }}
{{- $isInstalled := include "starling.isInstalled" . }}
{{- range $namespace := include "starling.namespaces" . | fromJsonArray }}
{{- range $names }}
{{- /* Helm never deletes a hook, so new names would add up with each change of the values. */}}
{{- if or (not $isInstalled) (has . $named) (lookup "v1" "ConfigMap" $namespace .) }}
---
# Only pods of 0.4.0 use this ConfigMap. It is listed so that a tool that prunes keeps it. It is a hook as it was in
# 0.4.0, because Helm does not adopt an existing object.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ . | quote }}
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "starling.labelsWith" (list $ (dict "starlingmesh.github.io/config-of" (include "starling.fullname" $))) | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
data:
  config.yaml: |
    {{- $config | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
