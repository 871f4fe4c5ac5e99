{{/*
starling.deprecated is a list of warnings about the values of earlier releases. These values work, and are not documented. The
sidecar itself warns about deprecated keys in .Values.config.
*/}}
{{- define "starling.deprecated" -}}
{{- if .Values.serviceAccount }}
- "serviceAccount is deprecated. Pods keep their own ServiceAccounts, and all of them can use the Role; use rbac.subjects to restrict it."
{{- end }}
{{- if not .Values.security.acceptKeyEntry }}
- "An empty security.acceptKeyEntry is deprecated. Remove the value: the entry can be missing in the Secret."
{{- end }}
{{- end -}}

{{/*
starling.createsServiceAccount is not empty if the deprecated values serviceAccount ask for a ServiceAccount.
*/}}
{{- define "starling.createsServiceAccount" -}}
{{- with .Values.serviceAccount }}{{ if dig "create" true . }}yes{{ end }}{{ end -}}
{{- end -}}

{{/*
starling.serviceAccountName is the name of the ServiceAccount in the deprecated values serviceAccount, or "default".
*/}}
{{- define "starling.serviceAccountName" -}}
{{- $usual := include "starling.createsServiceAccount" . | empty | ternary "default" (include "starling.fullname" .) -}}
{{- default $usual (default dict .Values.serviceAccount).name -}}
{{- end -}}
