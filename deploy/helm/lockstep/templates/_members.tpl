{{/*
The members that the values ask for, beside those of the installed release.

From the first change of the members on, every pod only joins. A takeover needs that.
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
{{- $installed := hasKey $noted "lockstep/cluster-id" }}
{{- $before := list }}{{ $adds := false }}{{ $removes := false }}
{{- if $installed }}
{{- $before = include "lockstep.presentMembers" . | splitList " " | compact }}
{{- range $ids }}{{ $adds = or $adds (not (has . $before)) }}{{ end }}
{{- range $before }}{{ $removes = or $removes (not (has . $ids)) }}{{ end }}
{{- end }}
{{- $staying := dict }}
{{- range $i, $id := $ids }}{{ if has $id $before }}{{ $_ := set $staying $id (index $everyAdmin $i) }}{{ end }}{{ end }}
{{- $join := or .Values.join $adds $removes (eq (get $noted "lockstep/join") "true") }}
{{- dict "ids" $ids "peers" $peers "admins" $admins "staying" $staying "installed" $installed "adds" $adds "removes" $removes "join" $join
  "installedTakeover" (get $noted "lockstep/takeover") "clusterId" (.Values.clusterId | default .Release.Name) "installedClusterId" (get $noted "lockstep/cluster-id") | toJson }}
{{- end }}

{{/*
The ids of the members that have a pod, each followed by a space. The StatefulSets say so, because Kubernetes may
have refused them in the last upgrade. Their note does not change with kubectl scale. One that was deleted to change
its claims has left its pods. If there are none, the cluster is stopped, and no change can be seen.
*/}}
{{- define "lockstep.presentMembers" -}}
{{- $name := .Release.Name }}
{{- $set := include "lockstep.existing" (list . "StatefulSet" $name) | fromJson }}
{{- $nodes := dig "metadata" "annotations" "lockstep/replicas" (dig "spec" "replicas" 0 $set) $set | int }}
{{- if not $set }}
{{- range untilStep 1 16 1 }}
{{- if include "lockstep.existing" (list $ "Pod" (printf "%s-%d" $name .)) | fromJson }}{{ $nodes = . }}{{ end }}
{{- end }}
{{- end }}
{{- range untilStep 1 ($nodes | default .Values.replicas | add1 | int) 1 }}{{ . }} {{ end }}
{{- $witness := include "lockstep.existing" (list . "StatefulSet" (print $name "-witness")) | fromJson }}
{{- if and .Values.witness.enabled (not $witness) }}
{{- $witness = include "lockstep.existing" (list . "Pod" (print $name "-witness-0")) | fromJson }}
{{- end }}
{{- if $witness }}{{ include "lockstep.witnessID" . }} {{ end }}
{{- end }}
