{{/*
starling.config is the configuration of the sidecar: the keys that the chart sets, merged with .Values.config.
*/}}
{{- define "starling.config" -}}
{{- $given := deepCopy .Values.config -}}
{{- $sources := concat (include "starling.source" . | fromYamlArray) (dig "discovery" "sources" list $given) -}}
{{- $ours := dict
      "cluster" (include "starling.cluster" .)
      "name" "${STARLING_NAME:-}"
      "zone" "${STARLING_ZONE:-}"
      "listen" (printf ":%d" (int .Values.ports.starling))
      "http" (dict "listen" (printf ":%d" (int .Values.ports.http)))
      "admin" (dict "socket" "/run/starling-admin/admin.sock")
      "log" (dict "format" "json")
-}}
{{- if include "starling.certificates" . -}}
{{- $_ := set $ours "security" (dict
      "certificate_file" "/etc/starling-tls/tls.crt"
      "key_file" "/etc/starling-tls/tls.key"
      "authority_file" "/etc/starling-tls/ca.crt"
      "identity" .Values.security.certificates.identity) -}}
{{- else -}}
{{- $_ := set $ours "security" (dict "key" "file:/etc/starling/key" "accept_key" "file:/etc/starling/accept_key") -}}
{{- end -}}
{{- with .Values.security.allowedNetworks -}}
{{- $_ := set $ours.security "allowed_networks" . -}}
{{- end -}}
{{- with .Values.security.deny -}}
{{- $_ := set $ours.security "deny" . -}}
{{- end -}}
{{- with concat (default list .Values.forward) (default list $given.forward) -}}
{{- $_ := set $given "forward" . -}}
{{- end -}}
{{- $g := include "starling.gateway" . | fromYaml -}}
{{- if $g.enabled -}}
{{- $_ := set $ours "gateway" (dict
      "listen" (printf ":%d" (int $g.port))
      "token" "file:/etc/starling/gateway_token"
      "accept_token" "file:/etc/starling/gateway_accept_token"
      "methods" (default list $g.methods)) -}}
{{- with $g.defaultMethod -}}
{{- $_ := set $ours.gateway "default_method" . -}}
{{- end -}}
{{- with $g.trustedNetworks -}}
{{- $_ := set $ours.gateway "trusted_networks" . -}}
{{- end -}}
{{- if $g.tlsSecret -}}
{{- $_ := merge $ours.gateway (dict "certificate_file" "/etc/starling/gateway.crt" "key_file" "/etc/starling/gateway.key") -}}
{{- end -}}
{{- end -}}
{{- $log := default dict $given.log -}}
{{- $_ := set $given "log" (merge (dict "level" (printf "${STARLING_LOG_LEVEL:-%s}" (default "info" $log.level))) $log) -}}
{{- $all := mergeOverwrite $ours $given -}}
{{- $_ := set $all "discovery" (merge (dict "sources" $sources) (default dict $given.discovery)) -}}
{{- toYaml $all -}}
{{- end -}}

{{/*
starling.source is a list with the source for .Values.discovery.strategy, or an empty list.
*/}}
{{- define "starling.source" -}}
{{- $d := .Values.discovery -}}
{{- $service := include "starling.serviceName" . -}}
{{- if and (has "*" $d.namespaces) (has $d.strategy (list "dns" "gossip")) -}}
{{- fail (printf "discovery.namespaces: [\"*\"] requires discovery.strategy: kubernetes; list the namespaces for %s" $d.strategy) -}}
{{- end -}}
{{- if and (eq $d.strategy "gossip") (include "starling.certificates" .) -}}
{{- fail "discovery.strategy: gossip derives its key from the pre-shared key, so it does not work with certificates; use kubernetes or dns, or use none and add a gossip source with keyring_file to config.discovery.sources" -}}
{{- end -}}
{{- if eq $d.strategy "kubernetes" }}
- kind: kubernetes
  resource: {{ $d.resource }}
  port: starling
  {{- if eq $d.resource "endpointslices" }}
  services: [{{ $service | quote }}]
  {{- else }}
  label_selector: {{ include "starling.selector" . | replace ": " "=" | replace "\"" "" | quote }}
  {{- end }}
  {{- if include "starling.several" . }}
  namespaces: {{ include "starling.watched" . }}
  {{- end }}
{{- else if eq $d.strategy "dns" }}
- kind: dns
  names:
    {{- range include "starling.watched" . | fromJsonArray }}
    - {{ printf "_starling._tcp.%s.%s.svc" $service . | quote }}
    {{- end }}
{{- else if eq $d.strategy "gossip" }}
- kind: gossip
  join:
    {{- range include "starling.watched" . | fromJsonArray }}
    - {{ printf "%s.%s.svc:%d" $service . (int $.Values.ports.gossip) | quote }}
    {{- end }}
  bind: {{ printf ":%d" (int .Values.ports.gossip) | quote }}
{{- else }}
[]
{{- end }}
{{- end -}}
