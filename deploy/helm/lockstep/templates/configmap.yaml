{{- include "lockstep.check" . }}
{{- $members := include "lockstep.members" . | fromJson }}
{{- $settings := include "lockstep.settings" . | fromYaml }}
{{- $_ := set $settings.raft "peers" $members.peers }}
{{- $_ = set $settings.raft "join" $members.join -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
  annotations:
    lockstep/cluster-id: {{ quote $members.clusterId }}
    lockstep/join: {{ quote $members.join }}
    {{- with include "lockstep.writesSegments" . }}
    lockstep/write-segments: {{ quote . }}
    {{- end }}
    {{- with include "lockstep.hasLoadedFiles" . }}
    lockstep/loaded-files: {{ quote . }}
    {{- end }}
    {{- with include "lockstep.takeover" . }}
    lockstep/takeover: {{ . }}
    {{- end }}
data:
  lockstep.yaml: | {{- toYaml $settings | nindent 4 }}
  log4j2.yaml: {{ .Files.Get "files/log4j2.yaml" | quote }}
  {{- /* They stay after the exchange, for a node that restarts before its pod is replaced. */}}
  {{- if include "lockstep.takeover" . }}
  {{- range $id := untilStep 1 (int (add1 .Values.replicas)) 1 }}
  {{- $first := and (eq $id 1) (include "lockstep.hasOldBroker" $) }}
  node-{{ $id }}.yaml: | {{- $first | empty | ternary (toYaml $settings) (include "lockstep.firstSettings" (list $ $settings)) | nindent 4 }}
  {{- end }}
  {{- end }}
