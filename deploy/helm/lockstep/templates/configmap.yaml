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
    lockstep/members: {{ join "," $members.ids | quote }}
    lockstep/join: {{ quote $members.join }}
data:
  lockstep.yaml: | {{- toYaml $settings | nindent 4 }}
