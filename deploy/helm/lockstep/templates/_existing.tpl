{{/* An object of the release as Kubernetes has it, from (list $ KIND NAME). Empty if the chart is only rendered. */}}
{{- define "lockstep.existing" -}}
{{ lookup "v1" (index . 1) (index . 0).Release.Namespace (index . 2) | toJson }}
{{- end }}
