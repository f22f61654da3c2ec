{{/* What every pod of the release has. It needs no rights at the API server. */}}
{{- define "lockstep.podBasics" -}}
automountServiceAccountToken: false
{{- /* A Service called lockstep or kafka would set variables that look like settings. */}}
enableServiceLinks: false
securityContext: {{ include "lockstep.podSecurity" . }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "lockstep.containerBasics" -}}
image: {{ include "lockstep.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{ include "lockstep.nodeSecurity" . }}
{{- end }}

{{/* The template of a member's pod up to its containers, from (list $ COMPONENT PLACEMENT). */}}
{{- define "lockstep.memberPod" -}}
{{- $ := index . 0 }}{{ $placement := index . 2 -}}
metadata:
  labels:
    {{- include "lockstep.memberSelector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ index . 1 }}
    {{- with $.Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    lockstep/settings: {{ include "lockstep.settings" $ | sha256sum | quote }}
    {{- if and (include "lockstep.hasOldBroker" $) (eq (index . 1) "node") }}
    lockstep/old-broker: {{ include "lockstep.oldBroker" $ | sha256sum | quote }}
    {{- end }}
    kubectl.kubernetes.io/default-container: node
    {{- with $.Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- include "lockstep.podBasics" $ | nindent 2 }}
  {{- /* A witness and the Jobs have no use for the backup's role. */}}
  {{- if and (include "lockstep.serviceAccount" $) (eq (index . 1) "node") }}
  serviceAccountName: {{ include "lockstep.serviceAccount" $ | quote }}
  {{- end }}
  {{- /* The node takes up to 30 s to hand over. The broker is stopped after it, and flushes every partition. */}}
  terminationGracePeriodSeconds: 330
  nodeSelector: {{ toJson $placement.nodeSelector }}
  tolerations: {{ toJson $placement.tolerations }}
  {{- $members := dict "matchLabels" (include "lockstep.memberSelector" $ | fromYaml) }}
  {{- $machine := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $members }}
  {{- if $placement.affinity }}
  affinity: {{ toJson $placement.affinity }}
  {{- else if eq $.Values.spread "required" }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $machine }}]
  {{- else }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $machine }}}]
  {{- end }}
  topologySpreadConstraints:
    - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {{ toJson $members }}}
  volumes:
    {{- if eq (index . 1) "node" }}
    {{- /* Kafka's image copies the file with its mode, and then writes to the copy. */}}
    - name: broker-logging
      configMap:
        name: {{ quote $.Release.Name }}
        defaultMode: 420 # 0644
        items: [{key: log4j2.yaml, path: log4j2.yaml}]
    {{- end }}
    {{- /* No subPath: renewed certificates and new members would not arrive. */}}
    - name: config
      projected:
        defaultMode: 288 # 0440
        sources:
          - configMap: {name: {{ quote $.Release.Name }}}
          - secret:
              name: {{ include "lockstep.tlsSecret" $ }}
              items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}, {key: ca.crt, path: ca.crt}]
          - secret:
              name: {{ include "lockstep.keysSecret" $ }}
              items:
                - {key: admin.token, path: admin.token}
                {{- /* A witness has the encrypted passwords in its log, and no use for their key. */}}
                {{- if eq (index . 1) "node" }}
                - {key: scram.key, path: scram.key}
                {{- end }}
          {{- if and $.Values.backup.to (eq (index . 1) "node") }}
          - secret:
              name: {{ required "backup.to needs backup.existingSecret, with the key of the backup" $.Values.backup.existingSecret | quote }}
              items:
                - {key: backup.key, path: backup.key}
                {{- if (include "lockstep.ownSettings" $ | fromYaml).backup.s3 }}
                - {key: credentials, path: s3}
                {{- end }}
          {{- end }}
          {{- if and (include "lockstep.hasOldBroker" $) (eq (index . 1) "node") $.Values.takeover.login.username }}
          - {{ include "lockstep.oldPassword" $ }}
          {{- end }}
          {{- if and $.Values.tls.listenersSecret (eq (index . 1) "node") }}
          - secret:
              name: {{ quote $.Values.tls.listenersSecret }}
              items: [{key: tls.crt, path: listeners.crt}, {key: tls.key, path: listeners.key}]
          {{- end }}
    {{- with $.Values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}

{{/* A member's container, up to the end of its env. */}}
{{- define "lockstep.memberContainer" -}}
name: node
{{ include "lockstep.containerBasics" . }}
startupProbe:
  httpGet: {path: /livez, port: admin, scheme: HTTPS}
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 450
{{- /* Never /readyz here: a node whose broker is down still votes. */}}
livenessProbe:
  httpGet: {path: /livez, port: admin, scheme: HTTPS}
  periodSeconds: 10
  timeoutSeconds: 10
  failureThreshold: 6
{{- /* Rollouts and evictions take the next pod when this one is ready. An election is shorter than three probes. */}}
{{- /* The check restart can fail on all pods at once, which would leave the clients' Service without endpoints. */}}
readinessProbe:
  httpGet: {path: "/readyz?strict=true&exclude=restart", port: admin, scheme: HTTPS}
  periodSeconds: 3
  timeoutSeconds: 5
  failureThreshold: 3
env:
  {{- /* A silent pod may have the cluster. */}}
  - {name: LOCKSTEP_RAFT_BOOTSTRAP_QUORUM, value: all}
  {{- if not (contains "node.rack " (include "lockstep.paths" (list "" .Values.config))) }}
  - name: LOCKSTEP_NODE_RACK
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
  {{- end }}
  {{- with .Values.node.extraEnv }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
