{{/*
An upgrade does not replace most pods, and their sidecars can restart at any time. So each pod keeps the configuration
with which it was created, in a ConfigMap of its own (starling.podConfig). Only security.deny, the routes, and the
methods and networks of the gateway follow the release: the sidecar takes them from latest.yaml in the ConfigMap of the
release.
*/}}

{{/*
starling.needs is a checksum of everything that a pod must have for the configuration to work.
*/}}
{{- define "starling.needs" -}}
{{- $g := include "starling.gateway" . | fromYaml -}}
{{- list
      (include "starling.image" .) (include "starling.cluster" .) (include "starling.token" .)
      (include "starling.certificates" .) $g.secret (ternary $g.tlsSecret "" (not (not $g.enabled))) $g.port
      .Values.ports.starling .Values.ports.http .Values.sidecar.env .Values.sidecar.volumes .Values.sidecar.volumeMounts
    | toJson | sha256sum | trunc 16 -}}
{{- end -}}

{{/*
starling.podConfig is the name of the ConfigMap with the configuration of new pods.
*/}}
{{- define "starling.podConfig" -}}
{{- $checksum := print (include "starling.podAnnotations" .) (include "starling.needs" .) | sha256sum | trunc 10 -}}
{{- include "starling.fullname" . }}-config-{{ $checksum }}
{{- end -}}

{{/*
starling.sharedConfig takes a list of the context and a namespace. It returns config, which is config.yaml in the
ConfigMap of the release, and needs, the starling.needs for which that was written. The pods of earlier charts read this
file, and those from `starling inject` without the pod definition of the release. If an upgrade needs other pods, the
file keeps its content, except for the keys that revoke access.
*/}}
{{- define "starling.sharedConfig" -}}
{{- $root := first . -}}
{{- $config := include "starling.config" $root | fromYaml -}}
{{- $needs := include "starling.needs" $root -}}
{{- $live := lookup "v1" "ConfigMap" (last .) (include "starling.fullname" $root) -}}
{{- $kept := dig "data" "config.yaml" "" $live | fromYaml -}}
{{- $keptFor := dig "metadata" "annotations" "starlingmesh.github.io/needs" "earlier-chart" $live -}}
{{- if and $kept.security (ne $keptFor $needs) (dig "keepConfig" true $root.Values.sidecar) -}}
{{- $_ := unset $kept.security "deny" -}}
{{- with $config.security.deny }}{{ $_ := set $kept.security "deny" . }}{{ end -}}
{{- if and $kept.gateway $config.gateway -}}
{{- $_ := set $kept.gateway "methods" $config.gateway.methods -}}
{{- /* Older sidecars do not know this key, so it is never added. */ -}}
{{- if hasKey $kept.gateway "trusted_networks" -}}
{{- $_ := set $kept.gateway "trusted_networks" (default list $config.gateway.trusted_networks) -}}
{{- end -}}
{{- else -}}
{{- $_ := unset $kept "gateway" -}}
{{- end -}}
{{- $config = $kept -}}
{{- $needs = $keptFor -}}
{{- end -}}
{{- dict "config" $config "needs" $needs | toYaml -}}
{{- end -}}
