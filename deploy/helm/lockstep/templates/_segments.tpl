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
{{- else if hasKey $noted "lockstep/cluster-id" }}
{{- get $noted "lockstep/write-segments" }}
{{- else }}true{{ end }}
{{- end }}

{{/* Whether the brokers' volumes may have files of the nodes: true, or empty. They stay when segment files are turned off. */}}
{{- define "lockstep.hasLoadedFiles" -}}
{{- $noted := include "lockstep.existing" (list . "ConfigMap" .Release.Name) | fromJson | dig "metadata" "annotations" dict }}
{{- include "lockstep.writesSegments" . | default (get $noted "lockstep/write-segments") | default (get $noted "lockstep/loaded-files") }}
{{- end }}

{{/* What the containers with the broker's image have. */}}
{{- define "lockstep.brokerBasics" -}}
image: {{ quote .Values.broker.image }}
terminationMessagePolicy: FallbackToLogsOnError
resources: {{ toJson .Values.broker.resources }}
{{- end }}

{{/*
Lets the pod's group write the log directory, which only its owner can do. It never fails: the node must
start, and vote, beside a broken volume.
*/}}
{{- define "lockstep.logDirContainer" -}}
name: log-dir
{{ include "lockstep.brokerBasics" . }}
securityContext: {{ include "lockstep.brokerSecurity" . }}
command: [/bin/sh, -c, "mkdir -p /var/lib/kafka/data/log && chmod g+rwx /var/lib/kafka/data/log || true"]
volumeMounts:
  - {name: broker, mountPath: /var/lib/kafka/data}
{{- end }}

{{/*
Loaded segment files belong to the node's user, and only that user can let the broker write them again after
a chmod, or a copy without ACLs. Both are in the pod's group. It never fails either.
*/}}
{{- define "lockstep.loadedFilesContainer" -}}
name: loaded-files
{{ include "lockstep.brokerBasics" . }}
securityContext: {{ include "lockstep.nodeSecurity" . }}
command: [/bin/sh, -c, "chmod -Rf g+rwX /var/lib/kafka/data/log/*-[0-9]* || true"]
volumeMounts:
  - {name: broker, mountPath: /var/lib/kafka/data}
{{- end }}
