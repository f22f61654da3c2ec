{{- define "lockstep.selector" -}}
app.kubernetes.io/name: lockstep
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "lockstep.labels" -}}
{{ include "lockstep.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The members of the cluster: nodes and witness. */}}
{{- define "lockstep.memberSelector" -}}
{{ include "lockstep.selector" . }}
lockstep/member: "true"
{{- end }}

{{- define "lockstep.image" -}}
{{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
{{- end }}

{{- define "lockstep.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Above every id that replicas can reach, so that a node can be added while the witness votes. */}}
{{- define "lockstep.witnessID" }}100{{ end }}

{{- define "lockstep.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" .Release.Name) | quote }}
{{- end }}

{{- define "lockstep.keysSecret" -}}
{{ .Values.keys.existingSecret | default (printf "%s-keys" .Release.Name) | quote }}
{{- end }}

{{/* What the certificate must be valid for. It names every possible node, so growing needs no new one. */}}
{{- define "lockstep.certificateNames" -}}
{{- $dns := list }}{{ $ips := list }}
{{- range append (untilStep 1 16 1) (include "lockstep.witnessID" .) }}{{ $dns = append $dns (printf "lockstep-node-%v" .) }}{{ end }}
{{- $domain := include "lockstep.domain" . }}
{{- $service := printf "%s.%s" .Release.Name .Release.Namespace }}
{{- $dns = concat $dns (list (print "*." $domain) $domain .Release.Name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain)) }}
{{- if .Values.external.enabled }}
{{- range untilStep 1 (int (add1 .Values.replicas)) 1 }}
{{- $host := replace "{id}" (toString .) $.Values.external.host }}
{{- if regexMatch "^[0-9.]+$" $host }}{{ $ips = append $ips $host }}{{ else }}{{ $dns = append $dns $host }}{{ end }}
{{- end }}
{{- end }}
{{- dict "dns" (uniq $dns) "ips" (uniq $ips) | toJson }}
{{- end }}

{{/* Empty for the namespace's own. */}}
{{- define "lockstep.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ .name | default (.create | default false | ternary $.Release.Name "") }}{{ end }}
{{- end }}
