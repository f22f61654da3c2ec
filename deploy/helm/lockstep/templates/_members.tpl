{{/*
The members that the values ask for, beside those of the installed release.

The pods of the first installation found the cluster. From the first change on every pod only joins:
two new pods would otherwise be a majority of three, and start a second cluster while node 1 is down.
*/}}
{{- define "lockstep.members" -}}
{{- $ids := list }}{{ $peers := list }}{{ $admins := list }}
{{- $domain := include "lockstep.domain" . }}
{{- range untilStep 1 (int (add1 .Values.replicas)) 1 }}
{{- $ids = append $ids (toString .) }}
{{- $peers = append $peers (printf "%d=%s-%d.%s:7400" . $.Release.Name . $domain) }}
{{- $admins = append $admins (printf "%s-%d.%s:7501" $.Release.Name . $domain) }}
{{- end }}
{{- $everyAdmin := $admins }}
{{- if .Values.witness.enabled }}
{{- $everyAdmin = append $admins (printf "%s-witness-0.%s:7501" .Release.Name $domain) }}
{{- $id := include "lockstep.witnessID" . }}
{{- $ids = append $ids $id }}
{{- $peers = append $peers (printf "%s=%s-witness-0.%s:7400" $id .Release.Name $domain) }}
{{- end }}
{{- $noted := include "lockstep.existing" (list . "ConfigMap" .Release.Name) | fromJson | dig "metadata" "annotations" dict }}
{{- $before := get $noted "lockstep/members" | splitList "," | compact }}
{{- $adds := false }}{{ $removes := false }}
{{- if $before }}
{{- range $ids }}{{ $adds = or $adds (not (has . $before)) }}{{ end }}
{{- range $before }}{{ $removes = or $removes (not (has . $ids)) }}{{ end }}
{{- end }}
{{- $staying := dict }}
{{- range $i, $id := $ids }}{{ if has $id $before }}{{ $_ := set $staying $id (index $everyAdmin $i) }}{{ end }}{{ end }}
{{- $join := or .Values.join $adds $removes (eq (get $noted "lockstep/join") "true") }}
{{- dict "ids" $ids "peers" $peers "admins" $admins "staying" $staying "installed" (not (empty $before)) "adds" $adds "removes" $removes "join" $join
  "installedTakeover" (get $noted "lockstep/takeover") "clusterId" (.Values.clusterId | default .Release.Name) "installedClusterId" (get $noted "lockstep/cluster-id") | toJson }}
{{- end }}
