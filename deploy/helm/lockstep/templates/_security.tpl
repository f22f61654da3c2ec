{{/*
A security context, from (list $ DEFAULTS CHOSEN). Each chosen key replaces the default as a whole.
*/}}
{{- define "lockstep.securityContext" -}}
{{- $context := index . 1 }}
{{- if (index . 0).Values.platformAssignsUser }}{{ $context = omit $context "runAsUser" "runAsGroup" "fsGroup" }}{{ end }}
{{- range $key, $value := index . 2 }}{{ $_ := set $context $key $value }}{{ end }}
{{- toJson $context }}
{{- end }}

{{- define "lockstep.podSecurity" -}}
{{- $defaults := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "fsGroupChangePolicy" "OnRootMismatch"
  "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- include "lockstep.securityContext" (list . $defaults .Values.podSecurityContext) }}
{{- end }}

{{/* Of the containers that run as the node's user. */}}
{{- define "lockstep.nodeSecurity" -}}
{{- $defaults := dict "readOnlyRootFilesystem" true "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
{{- include "lockstep.securityContext" (list . $defaults .Values.securityContext) }}
{{- end }}

{{- define "lockstep.brokerSecurity" -}}
{{- $defaults := dict "runAsUser" (int .Values.broker.runAsUser) "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
{{- include "lockstep.securityContext" (list . $defaults .Values.broker.securityContext) }}
{{- end }}

{{/* Not empty if clients of the external listener must log in, by SASL or with a certificate. */}}
{{- define "lockstep.externalHasLogin" -}}
{{- $protocol := .Values.external.protocol }}
{{- $needsCertificate := eq (dig "ssl" "client_auth" "" .Values.config | toString) "required" }}
{{- if or (hasPrefix "SASL" $protocol) (and (eq $protocol "SSL") $needsCertificate) }}true{{ end }}
{{- end }}
