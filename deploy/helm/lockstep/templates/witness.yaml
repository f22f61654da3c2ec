{{- if .Values.witness.enabled }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-witness
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: 1
  podManagementPolicy: Parallel
  {{- /* Two StatefulSets roll at the same time, and would stop two of three voters. */}}
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels:
      {{- include "lockstep.selector" . | nindent 6 }}
      app.kubernetes.io/component: witness
  template:
    {{- include "lockstep.memberPod" (list . "witness" .Values.witness) | nindent 4 }}
      containers:
        - {{ include "lockstep.memberContainer" . | indent 10 | trim }}
            - {name: LOCKSTEP_NODE_ID, value: {{ include "lockstep.witnessID" . | quote }}}
            - {name: LOCKSTEP_NODE_WITNESS, value: "true"}
          args: [serve, --config, /etc/lockstep/lockstep.yaml]
          ports:
            - {name: raft, containerPort: 7400}
            - {name: admin, containerPort: 7501}
          resources: {{ toJson .Values.witness.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/lockstep, readOnly: true}
            - {name: node, mountPath: /var/lib/lockstep}
            {{- with .Values.node.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
  volumeClaimTemplates:
    - {{ include "lockstep.claim" (list "node" .Values.witness.storage) | indent 6 | trim }}
{{- end }}
