{{- if not .Values.keys.existingSecret }}
{{- $name := printf "%s-keys" .Release.Name }}
{{- $old := include "lockstep.existing" (list . "Secret" $name) | fromJson | dig "data" dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
  annotations:
    {{- /* The volumes outlive the release, and their passwords are encrypted with this key. */}}
    helm.sh/resource-policy: keep
data:
  {{- range list "admin.token" "scram.key" }}
  {{ . }}: {{ get $old . | default (randBytes 32 | sha256sum | b64enc) | quote }}
  {{- end }}
{{- end }}
{{- if eq .Values.tls.source "helm" }}
{{- $name := printf "%s-tls" .Release.Name }}
{{- $names := include "lockstep.certificateNames" . }}
{{- $issuedFor := print $names (int .Values.tls.generation) | sha256sum }}
{{- $old := include "lockstep.existing" (list . "Secret" $name) | fromJson }}
{{- $data := dig "data" dict $old }}
{{- if ne $issuedFor (dig "metadata" "annotations" "lockstep/issued-for" "" $old) }}
{{- /* The CA stays, so that pods with the old and with the new certificate accept each other. */}}
{{- $ca := "" }}
{{- if hasKey $data "ca.key" }}
{{- $ca = buildCustomCert (get $data "ca.crt") (get $data "ca.key") }}
{{- else }}
{{- $ca = genCA (printf "%s CA" .Release.Name) 7300 }}
{{- end }}
{{- $cert := genSignedCert .Release.Name (fromJson $names).ips (fromJson $names).dns 3650 $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "ca.key" (b64enc $ca.Key) "tls.crt" (b64enc $cert.Cert) "tls.key" (b64enc $cert.Key) }}
{{- end }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
  annotations:
    {{- /* Clients trust this CA for as long as the volumes live. */}}
    helm.sh/resource-policy: keep
    lockstep/issued-for: {{ quote $issuedFor }}
data: {{- toYaml $data | nindent 2 }}
{{- end }}
