{{- $g := include "starling.gateway" . | fromYaml }}
{{- if $g.enabled }}
{{- $name := $g.secret }}
{{- $token := "" }}
{{- if not $g.existingSecret }}
{{- if not (or (lookup "v1" "ServiceAccount" .Release.Namespace "default") (lookup "v1" "Namespace" "" "default")) }}
{{- fail (printf "\n\nCannot read or create the token of the gateway without access to a Kubernetes cluster. Create the Secret yourself:\n\n    kubectl create secret generic %s --namespace %s --from-literal=token=\"$(openssl rand -hex 32)\"\n\nThen use it: --set %sgateway.existingSecret=%s" $name .Release.Namespace (include "starling.scope" .) $name) }}
{{- end }}
{{- range include "starling.namespaces" . | fromJsonArray }}
{{- $token = $token | default (dig "data" "token" "" (lookup "v1" "Secret" . $name) | b64dec) }}
{{- end }}
{{- $token = $token | default (randAlphaNum 48) }}
{{- end }}
{{- range $namespace := include "starling.namespaces" . | fromJsonArray }}
{{- range $i, $service := $g.serviceNames }}
---
# Unlike the headless Service, this one has only pods that are ready and have a gateway. Each of them can call all others.
apiVersion: v1
kind: Service
metadata:
  name: {{ $service | quote }}
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
  {{- with ternary $g.service.annotations dict (eq $i 0) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ ternary $g.service.type "ClusterIP" (eq $i 0) }}
  selector:
    {{- include "starling.selector" $ | nindent 4 }}
    {{- $label := include "starling.gatewayLabel" $ }}
    {{- with $label }}
    {{ . }}
    {{- end }}
  ports:
    - {name: {{ if $g.tlsSecret }}https{{ else }}http{{ end }}, port: {{ $g.port }}, targetPort: {{ if $label }}{{ $g.port }}{{ else }}starling-gate{{ end }}, protocol: TCP}
{{- end }}
{{- if and $token (not (lookup "v1" "Secret" . $name)) }}
---
# A hook, like the Secret with the key, so that `helm rollback` does not bring back an old token.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name | quote }}
  namespace: {{ . | quote }}
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
stringData:
  token: {{ $token | quote }}
{{- end }}
{{- end }}
{{- end }}
