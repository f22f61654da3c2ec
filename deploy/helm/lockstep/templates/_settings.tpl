{{/* The settings that follow from other values, and that config must leave alone. */}}
{{- define "lockstep.ownSettings" -}}
{{- $certificate := dict "cert_file" "/etc/lockstep/tls.crt" "key_file" "/etc/lockstep/tls.key" -}}
cluster: {id: {{ .Values.clusterId | default .Release.Name | quote }}}
data_dir: /var/lib/lockstep/data
listeners:
  - INTERNAL://0.0.0.0:9092
  {{- if .Values.external.enabled }}
  - EXTERNAL://0.0.0.0:9094
  {{- end }}
advertised_listeners:
  - "INTERNAL://{{ .Release.Name }}-{id}.{{ include "lockstep.domain" . }}:9092"
  {{- with .Values.external }}{{ if .enabled }}
  - "EXTERNAL://{{ .host }}:{{ if eq .type "NodePort" }}{{ printf "{id+%d}" (int .nodePortBase) }}{{ else }}{{ int .port }}{{ end }}"
  {{- end }}{{ end }}
listener_security_protocol_map:
  - INTERNAL:{{ .Values.internal.protocol }}
  {{- if .Values.external.enabled }}
  - EXTERNAL:{{ .Values.external.protocol }}
  {{- end }}
{{- if or (hasSuffix "SSL" .Values.internal.protocol) (and .Values.external.enabled (hasSuffix "SSL" .Values.external.protocol)) }}
{{- if .Values.tls.listenersSecret }}
ssl: {cert_file: /etc/lockstep/listeners.crt, key_file: /etc/lockstep/listeners.key}
{{- else }}
ssl: {{ toJson $certificate }}
{{- end }}
{{- end }}
scram: {key_file: /etc/lockstep/scram.key}
{{- if (.Values.takeover).service }}
topics: {adopt: all}
{{- end }}
{{- with .Values.backup.to }}
backup:
  to: {{ quote . }}
  key_file: /etc/lockstep/backup.key
  {{- if and (hasPrefix "s3://" .) (not (dig "backup" "s3" "role" false $.Values.config)) }}
  s3: {credentials_file: /etc/lockstep/s3}
  {{- end }}
{{- end }}
broker: {bootstrap_server: "127.0.0.1:19092", log_dirs: [/var/lib/kafka/data]}
raft: {listen: "0.0.0.0:7400", tls: {{ merge (dict "ca_file" "/etc/lockstep/ca.crt") $certificate | toJson }}}
admin: {listen: "0.0.0.0:7501", token_file: /etc/lockstep/admin.token, tls: {{ toJson $certificate }}}
{{- end }}

{{/* All settings but the members. Pods are restarted when these change, and not when the cluster grows. */}}
{{- define "lockstep.settings" -}}
{{- $defaults := dict "broker" (dict "wait_at_start" "2m") }}
{{- /* Node 1 differs from the rest, which a variable of all pods cannot say. */}}
{{- if and (include "lockstep.hasOldBroker" .) (include "lockstep.writesSegments" .) }}
{{- $_ := set $defaults "recovery" (dict "write_segments" true) }}
{{- end }}
{{- mergeOverwrite $defaults (deepCopy .Values.config) (include "lockstep.ownSettings" . | fromYaml) | toYaml }}
{{- end }}

{{/* The dotted paths of a map's values, each followed by a space, from (list PREFIX MAP). */}}
{{- define "lockstep.paths" -}}
{{- $prefix := index . 0 }}
{{- range $key, $value := index . 1 }}
{{- if kindIs "map" $value }}{{ include "lockstep.paths" (list (print $prefix $key ".") $value) }}{{ else }}{{ print $prefix $key " " }}{{ end }}
{{- end }}
{{- end }}

{{/* What a broker on its own needs, and what keeps everybody but its node out. */}}
{{- define "lockstep.ownBrokerSettings" -}}
process.roles: broker,controller
node.id: "1"
controller.quorum.voters: 1@127.0.0.1:19093
controller.listener.names: CONTROLLER
inter.broker.listener.name: PLAINTEXT
{{- /* Not the root of the volume, which may have lost+found. */}}
log.dirs: /var/lib/kafka/data/log
auto.create.topics.enable: "false"
offsets.topic.replication.factor: "1"
transaction.state.log.replication.factor: "1"
transaction.state.log.min.isr: "1"
{{- end }}

{{/* The lines of server.properties, as a JSON object of strings. */}}
{{- define "lockstep.brokerSettings" -}}
{{- $defaults := dict "listeners" "PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:19093"
  "listener.security.protocol.map" "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT" -}}
{{- $lines := dict }}
{{- range $key, $value := mergeOverwrite $defaults .Values.broker.config (include "lockstep.ownBrokerSettings" . | fromYaml) }}
{{- $_ := set $lines $key (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- toJson $lines }}
{{- end }}

{{- define "lockstep.brokerEnv" -}}
{{- /* The broker's own cluster has one member. Clients never see its id. */ -}}
- {name: CLUSTER_ID, value: bG9ja3N0ZXAtYnJva2VyMQ}
- {name: KAFKA_HEAP_OPTS, value: "-Xms{{ .Values.broker.heap }} -Xmx{{ .Values.broker.heap }}"}
{{- range $key, $value := include "lockstep.brokerSettings" . | fromJson }}
- name: {{ print "KAFKA_" ($key | replace "_" "__" | replace "-" "___" | replace "." "_" | upper) | quote }}
  value: {{ quote $value }}
{{- end }}
{{- end }}
