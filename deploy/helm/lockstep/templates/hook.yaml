{{- /*
Before anything changes: nodes leave while their pods still run, and new ones are let in. That cannot
wait until afterwards, because helm --wait would first wait for pods that the cluster refuses.
*/}}
{{- $members := include "lockstep.members" . | fromJson }}
{{- $ask := list "--admin" (join "," $members.admins) "--wait" .Values.upgrade.timeout }}
{{- $set := concat (list "members" "set" (join "," $members.peers)) $ask }}
{{- if .Values.witness.enabled }}{{ $set = concat $set (list "--witness" (include "lockstep.witnessID" .)) }}{{ end }}
{{- /* A step of the takeover that is repeated, or rolled back to, must not shrink the cluster. A rollback renders nothing, so the Job checks. */}}
{{- if include "lockstep.takeover" . }}{{ $set = append $set "--keep-members" }}{{ end }}
{{- $remove := dict "name" "remove" "args" (append $set "--only-remove") }}
{{- $add := dict "name" "add" "args" (append $set "--no-wait") }}
{{- /* Both need a majority, which an upgrade that repairs the cluster may lack. They stay if the members may change. */}}
{{- $sets := and $members.join (or .Values.upgrade.requireHealthy $members.adds $members.removes (not $members.installed)) }}
{{- $upgrade := list }}
{{- if $sets }}{{ $upgrade = append $upgrade $remove }}{{ end }}
{{- if and .Values.upgrade.requireHealthy $members.adds }}
{{- /* Nodes that an earlier attempt has let in count as missing, so each of the others is asked by itself. */}}
{{- range $id, $admin := $members.staying }}
{{- $upgrade = append $upgrade (dict "name" (print "ready-" $id) "args" (list "status" "--ready" "--strict" "--admin" $admin)) }}
{{- end }}
{{- else if and .Values.upgrade.requireHealthy (or $members.installed $members.join) }}
{{- $upgrade = append $upgrade (dict "name" "healthy" "args" (prepend $ask "status")) }}
{{- end }}
{{- if $sets }}{{ $upgrade = append $upgrade $add }}{{ end }}
{{- /* The rollout then restarts node 1 with the broker of its own pod. */}}
{{- $after := list }}
{{- if and ($.Values.takeover).exchanged (eq $members.installedTakeover "old-broker") }}
{{- $first := list "--admin" (first $members.admins) "--wait" }}
{{- $begin := concat (list "exchange" "begin") $first (list .Values.upgrade.timeout) }}
{{- range .Values.takeover.leaveBehind }}{{ $begin = concat $begin (list "--leave-behind" .) }}{{ end }}
{{- $upgrade = append $upgrade (dict "name" "exchange" "args" $begin) }}
{{- $after = list (dict "name" "exchange" "args" (concat (list "exchange" "finish") $first (list .Values.takeover.timeout))) }}
{{- end }}
{{- $rollback := list $remove $add }}
{{- /* A rollback brings this revision's raft.join back. Without it, new pods would try to start a cluster. */}}
{{- if not $members.join }}{{ $rollback = list (dict "name" "remove" "args" (append $remove.args "--no-new")) }}{{ end }}
{{- /* After the exchange, this revision would give node 1 a broker that lacks records, and might remove the others. */}}
{{- if include "lockstep.hasOldBroker" . }}
{{- $rollback = prepend $rollback (dict "name" "not-exchanged" "args" (list "takeover" "rollback" "--config=/etc/lockstep/node-1.yaml" (print "--release=" .Release.Name))) }}
{{- end }}
{{- range $event, $steps := dict "pre-upgrade" $upgrade "pre-rollback" $rollback "post-upgrade" $after }}
{{- if $steps }}
{{- $containers := list }}
{{- range $steps }}
{{- $container := merge (dict) . (include "lockstep.containerBasics" $ | fromYaml) }}
{{- $_ := set $container "env" (list (dict "name" "LOCKSTEP_ADMIN_CA" "value" "/etc/lockstep/ca.crt") (dict "name" "LOCKSTEP_ADMIN_TOKEN_FILE" "value" "/etc/lockstep/admin.token")) }}
{{- $_ = set $container "volumeMounts" (list (dict "name" "access" "mountPath" "/etc/lockstep" "readOnly" true)) }}
{{- $_ = set $container "resources" (include "lockstep.jobResources" (list $ "64Mi" "256Mi") | fromJson) }}
{{- $containers = append $containers $container }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-{{ $event }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "lockstep.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $event }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata: {{- include "lockstep.jobMetadata" (list $ "hook" dict) | nindent 6 }}
    spec:
      {{- include "lockstep.podBasics" $ | nindent 6 }}
      restartPolicy: Never
      nodeSelector: {{ toJson $.Values.nodeSelector }}
      tolerations: {{ toJson $.Values.tolerations }}
      initContainers: {{- initial $containers | toYaml | nindent 8 }}
      containers: {{- list (last $containers) | toYaml | nindent 8 }}
      volumes:
        - name: access
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret: {name: {{ include "lockstep.tlsSecret" $ }}, items: [{key: ca.crt, path: ca.crt}]}
              - secret: {name: {{ include "lockstep.keysSecret" $ }}, items: [{key: admin.token, path: admin.token}]}
              {{- if and (include "lockstep.hasOldBroker" $) (eq $event "pre-rollback") }}
              - configMap: {name: {{ quote $.Release.Name }}}
              {{- end }}
{{- end }}
{{- end }}
