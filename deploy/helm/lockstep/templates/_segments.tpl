{{/*
Whether nodes create files in their brokers' volumes: true, or empty. Unless config says it, a new release
does, and an installed one stays as it is.
*/}}
{{- define "lockstep.writesSegments" -}}
{{- $chosen := (.Values.config.recovery).write_segments }}
{{- $noted := include "lockstep.existing" (list . "ConfigMap" .Release.Name) | fromJson | dig "metadata" "annotations" dict }}
{{- if kindIs "bool" $chosen }}
{{- if $chosen }}true{{ end }}
{{- else if not (kindIs "invalid" $chosen) }}
{{- fail "config.recovery.write_segments also decides the pods' mounts: write true or false, without quotes" }}
{{- else if get $noted "lockstep/members" }}
{{- get $noted "lockstep/write-segments" }}
{{- else }}true{{ end }}
{{- end }}

{{/* What the containers with the broker's image have. */}}
{{- define "lockstep.brokerBasics" -}}
image: {{ quote .Values.broker.image }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  runAsUser: {{ int .Values.broker.runAsUser }}
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
resources: {{ toJson .Values.broker.resources }}
{{- end }}

{{/*
Lets the pod's group write the log directory, which only its owner can do. It never fails: the node must
start, and vote, beside a broken volume.
*/}}
{{- define "lockstep.logDirContainer" -}}
name: log-dir
{{ include "lockstep.brokerBasics" . }}
command: [/bin/sh, -c, "mkdir -p /var/lib/kafka/data/log && chmod g+rwx /var/lib/kafka/data/log || true"]
volumeMounts:
  - {name: broker, mountPath: /var/lib/kafka/data}
{{- end }}
