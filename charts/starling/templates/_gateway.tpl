{{/*
starling.gateway is .Values.gateway as YAML, with the port and the names of its Secret and Service. It repeats the
defaults, because Helm removes a value that is set to null.
*/}}
{{- define "starling.gateway" -}}
{{- $g := merge (deepCopy (default dict .Values.gateway)) (dict "service" (dict "type" "ClusterIP")) -}}
{{- $_ := set $g "port" (int (default 7829 .Values.ports.gateway)) -}}
{{- $_ := set $g "secret" (default (printf "%s-gateway" (include "starling.fullname" .)) (include "starling.text" $g.existingSecret)) -}}
{{- $_ := set $g "tlsSecret" (include "starling.text" $g.tlsSecret) -}}
{{- $names := list -}}
{{- range include "starling.serviceNames" . | fromJsonArray -}}
{{- $names = append $names (printf "%s-gateway" (trunc 55 . | trimSuffix "-")) -}}
{{- end -}}
{{- $_ := set $g "serviceNames" $names -}}
{{- toYaml $g -}}
{{- end -}}

{{/*
starling.gatewayLabel is a label of the pods that have a gateway, if its Service needs one. Usually, the Service finds
them by the name of the port. Before Kubernetes 1.33, it does not see the ports of native sidecars.
*/}}
{{- define "starling.gatewayLabel" -}}
{{- $blind := and .Values.sidecar.native (semverCompare "<1.33.0-0" .Capabilities.KubeVersion.Version) -}}
{{- if and $blind (default dict .Values.gateway).enabled -}}
starlingmesh.github.io/gateway: "true"
{{- end -}}
{{- end -}}
