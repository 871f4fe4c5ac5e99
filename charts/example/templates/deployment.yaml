apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name | quote }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {app: {{ .Release.Name | quote }}}
  template:
    metadata:
      labels:
        app: {{ .Release.Name | quote }}
        {{- include "starling.podLabels" .Subcharts.starling | nindent 8 }}
      annotations:
        {{- include "starling.podAnnotations" .Subcharts.starling | nindent 8 }}
    spec:
      initContainers:
        {{- include "starling.sidecar" .Subcharts.starling | nindent 8 }}
      containers:
        - name: cart
          image: {{ .Values.image | quote }}
          {{- include "starling.app" .Subcharts.starling | nindent 10 }}
      volumes:
        {{- include "starling.volumes" .Subcharts.starling | nindent 8 }}
