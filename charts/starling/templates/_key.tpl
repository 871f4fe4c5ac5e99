{{/*
starling.newKey is a new key, as `starling keygen` creates it: "starling1-", then in base32 256 random bits and the first 24
bits of their SHA-256. The 52nd letter of the base32 text contains the last random bit and the first hex digit of the checksum.
The last four letters contain the other five digits.
*/}}
{{- define "starling.newKey" -}}
{{- $letters := list "a" "b" "c" "d" "e" "f" "g" "h" "i" "j" "k" "l" "m" "n" "o" "p" "q" "r" "s" "t" "u" "v" "w" "x" "y" "z" "2" "3" "4" "5" "6" "7" -}}
{{- $secret := randBytes 32 | b64dec -}}
{{- $digits := list -}}
{{- range sha256sum $secret | trunc 6 | splitList "" -}}
{{- $digits = append $digits (index (dict "0" 0 "1" 1 "2" 2 "3" 3 "4" 4 "5" 5 "6" 6 "7" 7 "8" 8 "9" 9 "a" 10 "b" 11 "c" 12 "d" 13 "e" 14 "f" 15) .) -}}
{{- end -}}
{{- $text := b32enc $secret | lower -}}
{{- $middle := index $digits 0 -}}
{{- if eq (substr 51 52 $text) "q" -}}{{- $middle = add $middle 16 -}}{{- end -}}
{{- $rest := 0 -}}
{{- range rest $digits -}}{{- $rest = add (mul $rest 16) . -}}{{- end -}}
starling1-{{ substr 0 51 $text }}{{ index $letters (int $middle) }}
{{- range list 32768 1024 32 1 }}{{ index $letters (mod (div $rest .) 32 | int) }}{{ end -}}
{{- end -}}

{{/*
starling.keptKeySecret is the existing Secret with the key as JSON, from the first namespace that has it. Without one, it is {}.
*/}}
{{- define "starling.keptKeySecret" -}}
{{- $kept := dict -}}
{{- range include "starling.namespaces" . | fromJsonArray -}}
{{- $kept = $kept | default (lookup "v1" "Secret" . (include "starling.keySecret" $)) -}}
{{- end -}}
{{- toJson $kept -}}
{{- end -}}

{{/*
starling.key is the key of the release: the one in its Secret, or a new one when the release is installed. It fails if no API server
can be queried, as with helm template: each rendering would contain a different key, and sidecars with different keys cannot connect.
To find out, it looks for the ServiceAccount "default". If the namespace does not exist yet, it looks for the namespace "default".
An upgrade that adds this chart to a release counts as an installation.
*/}}
{{- define "starling.key" -}}
{{- $name := include "starling.keySecret" . -}}
{{- $kept := include "starling.keptKeySecret" . | fromJson -}}
{{- $create := printf "\n\n    kubectl create secret generic %s --namespace %s --from-literal=%s=\"$(starling keygen)\"\n" $name .Release.Namespace .Values.security.keyEntry -}}
{{- if $kept -}}
{{- $key := index (default dict $kept.data) .Values.security.keyEntry -}}
{{- required (printf "the Secret %s/%s has no entry %q; add it with a key from `starling keygen`, or delete the Secret so that the chart creates a new one" $kept.metadata.namespace $name .Values.security.keyEntry) $key | b64dec -}}
{{- else if not (or (lookup "v1" "ServiceAccount" .Release.Namespace "default") (lookup "v1" "Namespace" "" "default")) -}}
{{- fail (printf "\n\nCannot read or create the pre-shared key without access to a Kubernetes cluster. With `helm install` and `helm upgrade`, use --dry-run=server instead of --dry-run. With `helm template` and tools that use it, create the Secret yourself:%s\nThen use it: --set %ssecurity.existingSecret=%s" $create (include "starling.scope" .) $name) -}}
{{- else if and .Release.IsUpgrade (include "starling.isInstalled" .) -}}
{{- fail (printf "\n\nThe Secret %s/%s with the pre-shared key is missing. The running sidecars could not connect to sidecars with a new key, so the chart does not create one. Restore the Secret. If the key is lost, create a new one, and restart all pods of the cluster:%s" .Release.Namespace $name $create) -}}
{{- else -}}
{{- include "starling.newKey" . -}}
{{- end -}}
{{- end -}}

{{/*
starling.scope is the prefix of this chart's values in a chart that depends on it, such as "starling.".
*/}}
{{- define "starling.scope" -}}
{{- if not .Chart.IsRoot }}{{ .Chart.Name }}.{{ end -}}
{{- end -}}
