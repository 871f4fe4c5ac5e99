{{/*
starling.text is a value as a string. Helm passes a name that consists of digits as a number. Other templates must quote the result.
*/}}
{{- define "starling.text" -}}
{{- if kindIs "float64" . }}{{ int64 . }}{{ else if not (kindIs "invalid" .) }}{{ . }}{{ end -}}
{{- end -}}

{{/*
starling.texts is a list of values as a JSON list of distinct strings.
*/}}
{{- define "starling.texts" -}}
{{- $texts := list -}}
{{- range . }}{{ $texts = append $texts (include "starling.text" .) }}{{ end -}}
{{- uniq $texts | toJson -}}
{{- end -}}

{{/*
starling.fullname is the name of the resources of a release. It is cut to 54 characters, because Kubernetes allows 63 and the longest
suffix has 8. Dots become hyphens, because Helm allows them in the name of a release, and Kubernetes does not in that of a Service.
*/}}
{{- define "starling.fullname" -}}
{{- $name := include "starling.text" .Values.nameOverride | default .Chart.Name -}}
{{- $name = ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) -}}
{{- include "starling.text" .Values.fullnameOverride | default $name | replace "." "-" | trunc 54 | trimAll "-" -}}
{{- end -}}

{{/*
starling.serviceName is the name of the Service. Before Kubernetes 1.36, it must begin with a letter. A Service that got a prefix for this
reason keeps it, because running sidecars use its name.
*/}}
{{- define "starling.serviceName" -}}
{{- $name := include "starling.fullname" . -}}
{{- $prefixed := printf "starling-%s" $name -}}
{{- if and (regexMatch "^[0-9]" $name) (or (semverCompare "<1.36.0-0" .Capabilities.KubeVersion.Version) (lookup "v1" "Service" .Release.Namespace $prefixed)) -}}
{{- $prefixed -}}
{{- else -}}
{{- $name -}}
{{- end -}}
{{- end -}}

{{/*
starling.serviceNames is a JSON list of starling.serviceName and of the other name that the Service can have had. Without
access to the cluster, the chart cannot know which one running pods use.
*/}}
{{- define "starling.serviceNames" -}}
{{- $name := include "starling.fullname" . -}}
{{- $names := list (include "starling.serviceName" .) -}}
{{- if regexMatch "^[0-9]" (first $names) }}{{ $names = append $names (printf "starling-%s" $name) }}{{ end -}}
{{- toJson $names -}}
{{- end -}}

{{/*
starling.cluster is the name of the Starling cluster.
*/}}
{{- define "starling.cluster" -}}
{{- include "starling.text" .Values.cluster | default (printf "%s/%s" .Release.Namespace .Release.Name) -}}
{{- end -}}

{{/*
starling.merged takes a list of maps with labels or annotations, and returns one. For a key that is in several, the last one counts.
*/}}
{{- define "starling.merged" -}}
{{- $all := dict -}}
{{- range . }}{{ range $key, $value := . }}{{ $_ := set $all $key $value }}{{ end }}{{ end -}}
{{- toYaml $all -}}
{{- end -}}

{{/*
starling.labels are the labels of all resources.
*/}}
{{- define "starling.labels" -}}
{{- include "starling.merged" (list (dict
      "helm.sh/chart" (printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-._")
      "app.kubernetes.io/name" (include "starling.text" .Values.nameOverride | default .Chart.Name | trunc 63 | trimAll "-._")
      "app.kubernetes.io/instance" .Release.Name
      "app.kubernetes.io/version" .Chart.AppVersion
      "app.kubernetes.io/managed-by" .Release.Service) .Values.commonLabels) -}}
{{- end -}}

{{/*
starling.labelsWith takes a list of the context and maps. It returns starling.labels with the labels in the maps.
*/}}
{{- define "starling.labelsWith" -}}
{{- include "starling.merged" (prepend (rest .) (include "starling.labels" (first .) | fromYaml)) -}}
{{- end -}}

{{/*
starling.namespaces is a JSON list of the namespaces in which the chart creates its resources: that of the release, and
.Values.namespaces.
*/}}
{{- define "starling.namespaces" -}}
{{- include "starling.texts" (prepend .Values.namespaces .Release.Namespace) -}}
{{- end -}}

{{/*
starling.watched is a JSON list of the namespaces whose pods can belong to the cluster. ["*"] stands for all.
*/}}
{{- define "starling.watched" -}}
{{- if has "*" .Values.discovery.namespaces -}}
["*"]
{{- else -}}
{{- include "starling.texts" (concat (include "starling.namespaces" . | fromJsonArray) .Values.discovery.namespaces) -}}
{{- end -}}
{{- end -}}

{{/*
starling.several is not empty if the pods of the cluster can be in several namespaces.
*/}}
{{- define "starling.several" -}}
{{- if ne (include "starling.watched" .) (list .Release.Namespace | toJson) -}}yes{{- end -}}
{{- end -}}

{{/*
starling.clusterName is the name of a resource that belongs to no namespace. A namespace contains no dot, so the name is unique.
*/}}
{{- define "starling.clusterName" -}}
{{- printf "%s.%s" .Release.Namespace (include "starling.fullname" .) -}}
{{- end -}}

{{/*
starling.selector is the label by which the Service finds the pods of the cluster.
*/}}
{{- define "starling.selector" -}}
starlingmesh.github.io/cluster: {{ include "starling.fullname" . | quote }}
{{- end -}}

{{/*
starling.podLabels are the labels that every pod with a sidecar needs.
*/}}
{{- define "starling.podLabels" -}}
{{- include "starling.selector" . }}
{{- with include "starling.gatewayLabel" . }}
{{ . }}
{{- end }}
{{- end -}}

{{/*
starling.podAnnotations are the configuration that a pod carries, its checksum, and a checksum of the rest of the pod
definition. When they change, Kubernetes replaces the pods. `kubectl starling check` compares the checksums, because a
live pod rightly differs from its definition.

No key may begin with another key and a dot. Log shippers add the keys to each line, and OpenSearch reads a dot as nesting.
*/}}
{{- define "starling.podAnnotations" -}}
{{- $config := include "starling.ownConfig" (include "starling.config" . | fromYaml) -}}
starlingmesh.github.io/config: {{ sha256sum $config | trunc 16 | quote }}
starlingmesh.github.io/config-yaml: {{ print $config "\n" | quote }}
{{- $parts := list .Values.sidecar.native (include "starling.agent" . | fromYamlArray)
      (include "starling.allVolumes" . | fromYamlArray) (include "starling.app" . | fromYaml) }}
starlingmesh.github.io/definition: {{ toJson $parts | sha256sum | trunc 16 | quote }}
{{- end -}}

{{/*
starling.keySecret is the name of the Secret with the pre-shared key.
*/}}
{{- define "starling.keySecret" -}}
{{- include "starling.text" .Values.security.existingSecret | default (printf "%s-key" (include "starling.fullname" .)) -}}
{{- end -}}

{{/*
starling.certificateSecret is the name of the Secret with tls.crt, tls.key and ca.crt. It is empty if the cluster uses a pre-shared key.
*/}}
{{- define "starling.certificateSecret" -}}
{{- $c := .Values.security.certificates -}}
{{- if $c.existingSecret -}}
{{- include "starling.text" $c.existingSecret -}}
{{- else if $c.certManager.enabled -}}
{{- printf "%s-tls" (include "starling.fullname" .) -}}
{{- end -}}
{{- end -}}

{{/*
starling.certificateName is the DNS name in the certificates from cert-manager. Sidecars accept only their own name, so all namespaces
of a cluster use the same one. It contains a namespace, so that a release of the same name elsewhere, such as in staging, gets another.
*/}}
{{- define "starling.certificateName" -}}
{{- $namespace := .Release.Namespace -}}
{{- with .Values.discovery.namespaces }}{{ if not (has "*" .) }}{{ $namespace = include "starling.text" (first .) }}{{ end }}{{ end -}}
{{- $name := printf "%s.%s.svc" (include "starling.serviceName" .) $namespace -}}
{{- include "starling.text" .Values.security.certificates.certManager.dnsName | default $name -}}
{{- end -}}

{{/*
starling.certificates is not empty if the cluster uses certificates instead of a pre-shared key.
*/}}
{{- define "starling.certificates" -}}
{{- if or (include "starling.certificateSecret" .) .Values.security.certificates.volume -}}yes{{- end -}}
{{- end -}}
