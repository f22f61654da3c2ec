{{/* The mistakes that values.schema.json cannot explain. */}}
{{- define "lockstep.check" -}}
{{- $v := .Values }}{{ $members := include "lockstep.members" . | fromJson }}
{{- if not (and $v.image.repository $v.image.tag) }}
{{- fail "image.repository and image.tag are required, because no image of Lockstep is published: build one with `make image IMAGE=YOUR-REGISTRY/lockstep`, and push it" }}
{{- end }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" .Release.Name) }}
{{- fail "the release's name becomes that of Services and pods: use at most 40 small letters, digits and dashes, and begin with a letter" }}
{{- end }}
{{- if and $v.witness.enabled (lt (int $v.replicas) 2) }}
{{- fail "witness.enabled needs replicas: 2 or more: one broker and a witness survive the loss of neither" }}
{{- end }}
{{- if gt (len $members.ids) 15 }}
{{- fail "a cluster has at most 15 members, the witness included: lower replicas" }}
{{- end }}
{{- if and $members.adds $members.removes }}
{{- fail "this upgrade adds and removes members, and would remove first: add with one upgrade, wait until all pods are ready, then remove with another" }}
{{- end }}
{{- include "lockstep.checkTakeover" . }}
{{- include "lockstep.checkStorage" . }}
{{- if not (or $members.installed $members.join) }}{{ include "lockstep.checkKeptVolumes" . }}{{ end }}
{{- if and $members.installedClusterId (ne $members.installedClusterId $members.clusterId) }}
{{- fail (printf "clusterId cannot change, because the nodes would refuse their volumes: set it to %s" $members.installedClusterId) }}
{{- end }}
{{- if ne (eq $v.tls.source "secret") (not (empty $v.tls.existingSecret)) }}
{{- fail "tls.source: secret and tls.existingSecret go together: set both, or neither" }}
{{- end }}
{{- if and $v.tls.issuerRef (or (ne $v.tls.source "cert-manager") (not $v.tls.issuerRef.name)) }}
{{- fail "tls.issuerRef needs a name, and tls.source: cert-manager" }}
{{- end }}
{{- if and $v.serviceAccount.annotations (not $v.serviceAccount.create) }}
{{- fail "serviceAccount.annotations needs serviceAccount.create: true; the chart does not change an account that exists" }}
{{- end }}
{{- with $v.external }}
{{- if and .enabled (not .host) }}
{{- fail "external.host is required: write the name by which clients reach a node, such as kafka-{id}.example" }}
{{- end }}
{{- if and .enabled (eq .type "LoadBalancer") (gt (int $v.replicas) 1) (not (contains "{id}" .host)) }}
{{- fail "external.host must contain {id}: each node has a load balancer of its own" }}
{{- end }}
{{- if and .enabled (not .insecure) (not (include "lockstep.externalHasLogin" $)) }}
{{- $login := "set external.protocol: SASL_SSL, or require client certificates (docs/start/kubernetes.md#clients)" }}
{{- $accept := "if everyone who can reach the listener may do that, set external.insecure: true" }}
{{- if eq .type "NodePort" }}
{{- fail (printf "external.enabled would let anyone read, write and delete every topic, and no source range applies to a NodePort: %s; %s" $login $accept) }}
{{- else if not (join "" .loadBalancerSourceRanges | trim) }}
{{- fail (printf "external.enabled would let anyone read, write and delete every topic: list the clients' networks in external.loadBalancerSourceRanges, or %s; %s" $login $accept) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and (contains "SASL" (print $v.internal.protocol ($v.external.enabled | ternary $v.external.protocol ""))) (not (contains "broker.client_server " (include "lockstep.paths" (list "" $v.config)))) }}
{{- fail "a protocol with SASL needs a SASL listener in broker.config, and its address in config.broker.client_server: see docs/start/kubernetes.md" }}
{{- end }}
{{- if and $v.podMonitor.enabled $v.networkPolicy.enabled (not $v.networkPolicy.adminFrom) }}
{{- fail "podMonitor.enabled: the NetworkPolicy would keep Prometheus out; name its pods in networkPolicy.adminFrom" }}
{{- end }}
{{- $own := include "lockstep.paths" (list "" (include "lockstep.ownSettings" . | fromYaml)) | splitList " " | compact }}
{{- $own = concat $own (list "node.id" "node.witness" "raft.peers" "raft.founders" "raft.join" "raft.bootstrap_quorum" "raft.advertise" "raft.insecure" "admin.insecure" "raft.reap_after") }}
{{- range include "lockstep.paths" (list "" $v.config) | splitList " " }}
{{- if has . $own }}{{ fail (printf "config.%s: the chart decides this setting by its other values; remove it" .) }}{{ end }}
{{- end }}
{{- range $key, $_ := include "lockstep.ownBrokerSettings" . | fromYaml }}
{{- if hasKey $v.broker.config $key }}{{ fail (printf "broker.config.%s: the node needs the chart's value; remove it" $key) }}{{ end }}
{{- end }}
{{- range $key := list "listeners" "advertised.listeners" }}
{{- range get $v.broker.config $key | toString | splitList "," | compact }}
{{- if not (contains "://127.0.0.1:" .) }}{{ fail (printf "broker.config.%s: %s is not on 127.0.0.1, so clients could write past the node" $key .) }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
