{{/* From (list NAME STORAGE). */}}
{{- define "lockstep.claim" -}}
metadata:
  name: {{ index . 0 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with (index . 1).className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ quote (index . 1).size }}}
{{- end }}

{{/* A quantity in bytes. Kubernetes respells sizes: 1.5Gi comes back as 1536Mi. */}}
{{- define "lockstep.bytes" -}}
{{- $units := dict "m" 0.001 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- $number := regexFind "^[0-9.]+" (toString .) }}
{{- mulf $number (get $units (trimPrefix $number (toString .))) | printf "%.0f" }}
{{- end }}

{{/* Each kind of volume: its section in the values, its StatefulSet, its claim template, and the first pod that has it. */}}
{{- define "lockstep.volumes" -}}
{{- range list "node" "broker" }}
{{ . }}: {set: {{ quote $.Release.Name }}, claim: {{ . }}, pod: {{ $.Release.Name }}-1}
{{- end }}
{{- if .Values.witness.enabled }}
witness: {set: {{ .Release.Name }}-witness, claim: node, pod: {{ .Release.Name }}-witness-0}
{{- end }}
{{- end }}

{{/* Kubernetes refuses another claim template too, but only after the Job has changed the members. */}}
{{- define "lockstep.checkStorage" -}}
{{- range $section, $volume := include "lockstep.volumes" . | fromYaml }}
{{- $wanted := (get $.Values $section).storage }}
{{- range include "lockstep.existing" (list $ "StatefulSet" $volume.set) | fromJson | dig "spec" "volumeClaimTemplates" list }}
{{- if eq .metadata.name $volume.claim }}
{{- $size := .spec.resources.requests.storage }}{{ $class := .spec.storageClassName | default "" }}
{{- if or (ne (include "lockstep.bytes" $size) (include "lockstep.bytes" $wanted.size)) (ne $class ($wanted.className | default "")) }}
{{- fail (printf "%s.storage: the StatefulSet %s has size %v and className %q, which Kubernetes does not let an upgrade change: keep them, or follow \"In Kubernetes\" in docs/operating/full-disk.md" $section $volume.set $size $class) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* A warning for each kind of volume that was grown by hand, and that a new pod would get in its old size. */}}
{{- define "lockstep.grownVolumes" -}}
{{- range $section, $volume := include "lockstep.volumes" . | fromYaml }}
{{- $claim := print $volume.claim "-" $volume.pod }}{{ $wanted := (get $.Values $section).storage.size }}
{{- $size := include "lockstep.existing" (list $ "PersistentVolumeClaim" $claim) | fromJson | dig "spec" "resources" "requests" "storage" $wanted }}
{{- if gt (include "lockstep.bytes" $size | float64) (include "lockstep.bytes" $wanted | float64) }}

The claim {{ $claim }} has {{ $size }}, and a new pod would get {{ $wanted }}. Raise {{ $section }}.storage.size: see "In Kubernetes" in docs/operating/full-disk.md.
{{- end }}
{{- end }}
{{- end }}

{{/* Volumes outlive a release. Empty pods wait only for the members that they know. */}}
{{- define "lockstep.checkKeptVolumes" -}}
{{- $unlisted := list (add1 .Values.replicas) }}
{{- if not .Values.witness.enabled }}{{ $unlisted = append $unlisted "witness-0" }}{{ end }}
{{- range $unlisted }}
{{- $claim := printf "node-%s-%v" $.Release.Name . }}
{{- if include "lockstep.existing" (list $ "PersistentVolumeClaim" $claim) | fromJson }}
{{- fail (printf "the claim %s is of a member that these values leave out, so empty pods could start a second cluster: keep replicas and witness.enabled as the cluster had them; if that member was removed, delete its claims, or set join=true" $claim) }}
{{- end }}
{{- end }}
{{- end }}
