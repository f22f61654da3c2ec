{{- if eq .Values.tls.source "cert-manager" }}
{{- $names := include "lockstep.certificateNames" . | fromJson }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
spec:
  secretName: {{ include "lockstep.tlsSecret" . }}
  commonName: lockstep-node-1
  dnsNames: {{ toJson $names.dns }}
  {{- with $names.ips }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  {{- /* A node dials and accepts its peers with the same certificate. */}}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  {{- /* Renewed before nodes warn of the expiry, which they do for 30 days. */}}
  duration: 2160h
  renewBefore: 1080h
  issuerRef: {{ .Values.tls.issuerRef | default (dict "name" (print .Release.Name "-ca") "kind" "Issuer") | toJson }}
{{- if not .Values.tls.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ .Release.Name }}-self-signed
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ .Release.Name }}-ca
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
spec:
  isCA: true
  secretName: {{ .Release.Name }}-ca
  commonName: {{ .Release.Name }} CA
  duration: 175200h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: {{ .Release.Name }}-self-signed, kind: Issuer}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ .Release.Name }}-ca
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
spec:
  ca: {secretName: {{ .Release.Name }}-ca}
{{- end }}
{{- end }}
