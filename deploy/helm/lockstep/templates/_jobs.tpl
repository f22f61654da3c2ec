{{/* The metadata of a Job's pod, from (list $ COMPONENT ANNOTATIONS). */}}
{{- define "lockstep.jobMetadata" -}}
{{- $v := (index . 0).Values }}
{{- $labels := set (include "lockstep.selector" (index . 0) | fromYaml) "app.kubernetes.io/component" (index . 1) -}}
labels: {{ merge $labels ($v.jobs.podLabels | default dict) ($v.podLabels | default dict) | toJson }}
annotations: {{ merge (index . 2) ($v.jobs.podAnnotations | default dict) ($v.podAnnotations | default dict) | toJson }}
{{- end }}

{{/* Of a Job's container, from (list $ MEMORY-REQUEST MEMORY-LIMIT). A quota that asks for the node's other limits asks for them here too. */}}
{{- define "lockstep.jobResources" -}}
{{- $v := (index . 0).Values }}
{{- $limits := set (pick (($v.node.resources).limits | default dict) "cpu" "ephemeral-storage") "memory" (index . 2) }}
{{- $v.jobs.resources | default (dict "requests" (dict "cpu" "10m" "memory" (index . 1)) "limits" $limits) | toJson }}
{{- end }}
