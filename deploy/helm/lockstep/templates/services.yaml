# The pods' own names, for peers and for what nodes advertise. They must resolve before a pod is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "lockstep.memberSelector" . | nindent 4 }}
  ports:
    - {name: raft, port: 7400}
    - {name: admin, port: 7501}
---
# Where clients begin.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "lockstep.selector" . | nindent 4 }}
    app.kubernetes.io/component: node
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
{{- with .Values.external }}{{ if .enabled }}
{{- range $id := untilStep 1 (int (add1 $.Values.replicas)) 1 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $id }}-external
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "lockstep.labels" $ | nindent 4 }}
  annotations: {{ toJson $.Values.external.annotations | replace "{id}" (toString $id) }}
spec:
  type: {{ $.Values.external.type }}
  {{- /* A node that is not ready may lead partitions all the same. */}}
  publishNotReadyAddresses: true
  selector:
    {{- include "lockstep.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ $id }}
  {{- if eq $.Values.external.type "NodePort" }}
  ports:
    - {name: external, port: 9094, targetPort: external, nodePort: {{ add $.Values.external.nodePortBase $id }}}
  {{- else }}
  {{- with $.Values.external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- if not (or $.Values.external.insecure (has "0.0.0.0/0" .) (include "lockstep.externalHasLogin" $)) }}
  {{- /* A load balancer's node ports would accept clients from outside the ranges. */}}
  allocateLoadBalancerNodePorts: false
  {{- end }}
  {{- end }}
  ports:
    - {name: external, port: {{ int $.Values.external.port }}, targetPort: external}
  {{- end }}
{{- end }}
{{- end }}{{ end }}
