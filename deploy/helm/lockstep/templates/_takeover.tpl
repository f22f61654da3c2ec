{{/* How far the takeover is: empty, old-broker or exchanged. The values may set takeover to null. */}}
{{- define "lockstep.takeover" -}}
{{- with .Values.takeover }}{{ if .service }}{{ .exchanged | ternary "exchanged" "old-broker" }}{{ end }}{{ end }}
{{- end }}

{{- define "lockstep.hasOldBroker" -}}
{{- if eq (include "lockstep.takeover" .) "old-broker" }}true{{ end }}
{{- end }}

{{/* How node 1 reaches the old broker. It does not see that broker's files. */}}
{{- define "lockstep.oldBroker" -}}
{{- $host := printf "%s-old-broker.%s.svc.%s" .Release.Name .Release.Namespace .Values.clusterDomain }}
{{- with .Values.takeover -}}
bootstrap_server: {{ $host }}:{{ int (.login.port | default .port) }}
client_server: {{ $host }}:{{ int .port }}
client_security_protocol: {{ $.Values.internal.protocol }}
{{- if .login.username }}
security_protocol: SASL_PLAINTEXT
sasl: {mechanism: {{ .login.mechanism }}, username: {{ quote .login.username }}, password_file: /etc/lockstep/old-broker.password}
{{- end }}
{{- end }}
{{- end }}

{{- define "lockstep.oldPassword" -}}
{{- with .Values.takeover.login }}secret: {name: {{ quote .secret }}, items: [{key: {{ quote .key }}, path: old-broker.password}]}{{ end }}
{{- end }}

{{/* The settings of node 1 until the exchange, from (list $ SETTINGS). */}}
{{- define "lockstep.firstSettings" -}}
{{- $settings := deepCopy (index . 1) }}
{{- with $settings.recovery }}{{ $_ := unset . "write_segments" }}{{ end }}
{{- $rest := omit $settings.broker "log_dirs" "security_protocol" "sasl" "ssl" }}
{{- set $settings "broker" (merge (include "lockstep.oldBroker" (index . 0) | fromYaml) $rest) | toYaml }}
{{- end }}

{{/* What the chart's brokers get, with the settings that broker.extraEnv gives their image. */}}
{{- define "lockstep.allBrokerSettings" -}}
{{- $lines := dict }}
{{- range .Values.broker.extraEnv }}
{{- if hasPrefix "KAFKA_" .name }}
{{- $key := trimPrefix "KAFKA_" .name | lower | replace "_" "." | replace "..." "-" | replace ".." "_" }}
{{- $_ := set $lines $key (hasKey . "value" | ternary (toString .value) (printf "$(%s)" .name)) }}
{{- end }}
{{- end }}
{{- range $key, $value := include "lockstep.brokerSettings" . | fromJson }}{{ $_ := set $lines $key $value }}{{ end }}
{{- toJson $lines }}
{{- end }}

{{- define "lockstep.checkTakeover" -}}
{{- $v := .Values }}{{ $t := $v.takeover | default dict }}{{ $members := include "lockstep.members" . | fromJson }}
{{- $now := include "lockstep.takeover" . }}{{ $before := $members.installedTakeover }}
{{- if and (not $now) (eq $before "old-broker") }}
{{- fail "takeover.service is missing, and node 1 still has the old broker: keep the values with --reset-then-reuse-values, and leave that broker with takeover.exchanged=true" }}
{{- end }}
{{- if and (not $now) (or $t.exchanged $t.checkOnly) }}
{{- fail "takeover.exchanged and takeover.checkOnly need takeover.service: name the Service of the old broker's clients" }}
{{- end }}
{{- if and $now $members.installed (not $before) }}
{{- fail "takeover.service: this release has begun a cluster of its own, and only a new one can move a broker: install it under another name" }}
{{- end }}
{{- if and $t.checkOnly (or $members.installed $members.join) }}
{{- fail "takeover.checkOnly is for the installation, and would not stop this upgrade: set it to false" }}
{{- end }}
{{- if and (eq $now "old-broker") (eq $before "exchanged") }}
{{- fail "the exchange is done, and cannot be taken back, because the old broker lacks what was written since: do not repeat the installation; upgrade with --reset-then-reuse-values, or remove takeover from the values and keep replicas as the cluster has them" }}
{{- end }}
{{- if and (eq $now "exchanged") (not $members.installed) }}
{{- fail "takeover.exchanged is the last step, and needs the installed release: to install an exchanged cluster again, remove takeover from the values, all of it, and keep replicas as the cluster had them; a new takeover begins with step 1 of docs/start/kubernetes.md#migrate-an-existing-broker" }}
{{- end }}
{{- if and (eq $now "exchanged") (eq $before "exchanged") (lt (int $v.replicas) 2) }}
{{- fail "takeover.exchanged with replicas=1 would remove all other nodes: keep replicas as the cluster has them; to shrink it on purpose, remove takeover from the values" }}
{{- end }}
{{- if and (eq $now "exchanged") (eq $before "old-broker") (or (lt (int $v.replicas) 2) $members.adds $members.removes) }}
{{- fail "takeover.exchanged needs other brokers that have everything: set replicas=3 with one upgrade, wait until all pods are ready, then exchange with another" }}
{{- end }}
{{- if eq $now "old-broker" }}
{{- if and $members.removes (lt (int $v.replicas) 2) }}
{{- fail "the cluster has grown, and replicas=1 would remove its other nodes: do not repeat step 1 of docs/start/kubernetes.md#migrate-an-existing-broker; upgrade with --reset-then-reuse-values, and keep replicas as the cluster has them" }}
{{- end }}
{{- /* Volumes outlive the release, and its note of the exchange. */}}
{{- $second := printf "node-%s-2" .Release.Name }}
{{- if and (not $members.installed) (include "lockstep.existing" (list . "PersistentVolumeClaim" $second) | fromJson) }}
{{- fail (printf "takeover.service: the claim %s is of a cluster that has grown, and the old broker may lack its records: if that was exchanged, remove takeover from the values, and keep replicas as the cluster had them; if clients have gone back to the old broker, delete the claims of release %s" $second .Release.Name) }}
{{- end }}
{{- if has $t.service (list .Release.Name (print .Release.Name "-nodes") (print .Release.Name "-old-broker")) }}
{{- fail (printf "takeover.service: the release %s makes a Service %s itself: give the release another name, such as lockstep" .Release.Name $t.service) }}
{{- end }}
{{- if and (not $members.installed) (or (gt (len $members.ids) 1) $members.join) }}
{{- fail "takeover.service: node 1 begins alone: install with replicas=1 and without join, and raise replicas when clients work again" }}
{{- end }}
{{- if not $v.clusterId }}
{{- fail "takeover.service needs clusterId: set it to cluster.id of the old broker's meta.properties, so that clients see no change" }}
{{- end }}
{{- if hasSuffix "SSL" $v.internal.protocol }}
{{- fail "takeover.service: a listener with TLS cannot be taken over: move the clients to one without, and set internal.protocol to its protocol" }}
{{- end }}
{{- if or (dig "broker" "listeners" "" $v.config) (dig "broker" "client_certificates" "" $v.config) }}
{{- fail "config.broker.listeners and client_certificates name listeners that the old broker lacks: add them after the exchange" }}
{{- end }}
{{- if ne (empty $t.login.username) (empty $t.login.secret) }}
{{- fail "takeover.login.username and takeover.login.secret go together: set both, or neither" }}
{{- end }}
{{- if and (has (int $t.login.port) (list 0 (int $t.port))) (eq (empty $t.login.username) (contains "SASL" $v.internal.protocol)) }}
{{- fail "takeover.login: on the clients' listener node 1 logs in if they do: set username and secret together with internal.protocol: SASL_PLAINTEXT, or name another listener in takeover.login.port" }}
{{- end }}
{{- if and $t.scramUsers.names (not (and $t.scramUsers.secret (contains "SASL" $v.internal.protocol))) }}
{{- fail "takeover.scramUsers.names needs takeover.scramUsers.secret with their passwords, and internal.protocol: SASL_PLAINTEXT" }}
{{- end }}
{{- end }}
{{- end }}
