{{/* An object of the release as Kubernetes has it, from (list $ KIND NAME). Empty if the chart is only rendered. */}}
{{- define "lockstep.existing" -}}
{{- $kind := index . 1 -}}
{{ lookup (eq $kind "StatefulSet" | ternary "apps/v1" "v1") $kind (index . 0).Release.Namespace (index . 2) | toJson }}
{{- end }}
