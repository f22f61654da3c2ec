{{- if .Values.disruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "lockstep.memberSelector" . | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "lockstep.memberSelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- /* The takeover's Job sets passwords, as a client. */}}
    - ports: [{port: 7400}, {port: 7501}{{ if include "lockstep.hasOldBroker" . }}, {port: 9092}{{ end }}]
      from:
        - podSelector:
            matchLabels: {{- include "lockstep.selector" . | nindent 14 }}
    {{- with .Values.networkPolicy.adminFrom }}
    - ports: [{port: 7501}]
      from: {{ toJson . }}
    {{- end }}
    - ports: [{port: 9092}]
      {{- with .Values.networkPolicy.clientsFrom }}
      from: {{ toJson . }}
      {{- end }}
    {{- if .Values.external.enabled }}
    - ports: [{port: 9094}]
    {{- end }}
{{- end }}
