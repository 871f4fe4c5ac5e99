{{- $c := .Values.security.certificates }}
{{- if and $c.certManager.enabled (not $c.existingSecret) }}
{{- range include "starling.namespaces" . | fromJsonArray }}
---
# One certificate for all sidecars of the namespace. It proves that a pod belongs to the cluster, but not the name of the pod.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "starling.fullname" $ | quote }}
  namespace: {{ . | quote }}
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
spec:
  secretName: {{ include "starling.certificateSecret" $ | quote }}
  dnsNames: [{{ include "starling.certificateName" $ | quote }}]
  {{- with include "starling.text" $c.certManager.commonName }}
  commonName: {{ quote . }}
  {{- end }}
  usages: [server auth, client auth]
  privateKey: {algorithm: {{ default "Ed25519" $c.certManager.keyAlgorithm }}, rotationPolicy: Always}
  duration: {{ $c.certManager.duration | quote }}
  renewBefore: {{ $c.certManager.renewBefore | quote }}
  issuerRef:
    name: {{ required "security.certificates.certManager.issuer.name is required" (include "starling.text" $c.certManager.issuer.name) | quote }}
    kind: {{ $c.certManager.issuer.kind | quote }}
    group: {{ $c.certManager.issuer.group | quote }}
{{- end }}
{{- end }}
