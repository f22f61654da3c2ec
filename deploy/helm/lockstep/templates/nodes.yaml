{{- $segments := include "lockstep.writesSegments" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
  annotations:
    lockstep/replicas: {{ int .Values.replicas | quote }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ int .Values.replicas }}
  ordinals: {start: 1}
  {{- /* No pod is ready without a majority, so one after the other would wait for ever. */}}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "lockstep.selector" . | nindent 6 }}
      app.kubernetes.io/component: node
  template:
    {{- include "lockstep.memberPod" (list . "node" .Values) | nindent 4 }}
      {{- /* As a sidecar the broker stops last, so it still responds while the node hands over. It has no
      probe: the node must start, and vote, beside a broken broker. */}}
      initContainers:
        {{- if $segments }}
        - {{ include "lockstep.logDirContainer" . | indent 10 | trim }}
        {{- end }}
        {{- if include "lockstep.hasLoadedFiles" . }}
        - {{ include "lockstep.loadedFilesContainer" . | indent 10 | trim }}
        {{- end }}
        - name: broker
          restartPolicy: Always
          {{- include "lockstep.brokerBasics" . | nindent 10 }}
          securityContext: {{ include "lockstep.brokerSecurity" . }}
          env:
            {{- /* First, so that settings can refer to them as $(NAME). */}}
            {{- with .Values.broker.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
            {{- include "lockstep.brokerEnv" . | nindent 12 }}
          volumeMounts:
            - {name: broker, mountPath: /var/lib/kafka/data}
            - {name: broker-logging, mountPath: /etc/kafka/docker/log4j2.yaml, subPath: log4j2.yaml, readOnly: true}
            {{- with .Values.broker.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      containers:
        - {{ include "lockstep.memberContainer" . | indent 10 | trim }}
            - name: LOCKSTEP_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
          {{- if include "lockstep.hasOldBroker" . }}
            {{- /* Node 1 has another broker than the rest, so each has a file of its own. */}}
            - {name: LOCKSTEP_CONFIG, value: "/etc/lockstep/node-$(LOCKSTEP_NODE_ID).yaml"}
          args: [serve, --config, "$(LOCKSTEP_CONFIG)"]
          {{- else }}
            {{- if $segments }}
            - {name: LOCKSTEP_RECOVERY_WRITE_SEGMENTS, value: "true"}
            {{- end }}
          args: [serve, --config, /etc/lockstep/lockstep.yaml]
          {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            {{- if .Values.external.enabled }}
            - {name: external, containerPort: 9094}
            {{- end }}
            - {name: raft, containerPort: 7400}
            - {name: admin, containerPort: 7501}
          resources: {{ toJson .Values.node.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/lockstep, readOnly: true}
            - {name: node, mountPath: /var/lib/lockstep}
            {{- /* The node flushes the broker's files, and can then trim its Raft log. */}}
            - {name: broker, mountPath: /var/lib/kafka/data, readOnly: {{ not $segments }}}
            {{- with .Values.node.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
  volumeClaimTemplates:
    - {{ include "lockstep.claim" (list "node" .Values.node.storage) | indent 6 | trim }}
    - {{ include "lockstep.claim" (list "broker" .Values.broker.storage) | indent 6 | trim }}
