{{- if include "lockstep.takeover" . }}
{{- $t := .Values.takeover }}{{ $members := include "lockstep.members" . | fromJson -}}
# Node 1's way to the old broker. The Job gives it a selector when no client can write there any more.
# The NetworkPolicy of the same name goes with it.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-old-broker
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "lockstep.labels" . | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  ports:
    {{- range list (int $t.port) (int $t.login.port) | compact | uniq }}
    - {name: kafka-{{ . }}, port: {{ . }}}
    {{- end }}
{{- /*
The check is a hook, so that a refusal leaves nothing installed. The move is none: it needs the pod of
node 1, and helm --wait would first wait until that is ready. Its rights go when the cluster grows.
Up to the exchange, upgrades compare their values with the old broker's settings, before any other hook.
*/}}
{{- $steps := list }}
{{- if not $members.installed }}{{ $steps = append $steps "check" }}{{ end }}
{{- if eq $members.installedTakeover "old-broker" }}{{ $steps = append $steps "settings" }}{{ end }}
{{- if not $members.join }}{{ $steps = append $steps "move" }}{{ end }}
{{- $settings := include "lockstep.settings" . | fromYaml }}
{{- $_ := set $settings.raft "peers" $members.peers }}
{{- $_ = set $settings.raft "join" $members.join }}
{{- range $step := $steps }}
{{- $check := ne $step "move" }}{{ $name := printf "%s-takeover-%s" $.Release.Name ($check | ternary "check" "move") }}
{{- $meta := dict "name" $name "namespace" $.Release.Namespace "labels" (include "lockstep.labels" $ | fromYaml) }}
{{- /* A Job cannot be changed, so each revision has its own. */}}
{{- $job := merge (dict "name" (printf "%s-takeover-%d" $.Release.Name $.Release.Revision)) $meta }}
{{- if $check }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" }}
{{- $_ = set $meta "annotations" (merge (dict "helm.sh/hook-weight" "-2" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed") $hook) }}
{{- $job = merge (dict "annotations" (merge (dict "helm.sh/hook-weight" "-1" "helm.sh/hook-output-log-policy" "hook-succeeded,hook-failed") $hook)) (omit $meta "annotations") }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{ toJson $meta }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toJson $meta }}
rules:
  - {apiGroups: [""], resources: [services, pods], verbs: [get, list]}
  {{- if ne $step "settings" }}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, create]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], resourceNames: [{{ $.Release.Name }}-old-broker], verbs: [update, delete]}
  {{- end }}
  {{- if not $check }}
  - {apiGroups: [""], resources: [services], verbs: [patch]}
  - {apiGroups: [""], resources: [pods], verbs: [delete]}
  - {apiGroups: [""], resources: [endpoints], verbs: [create, update]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [deletecollection]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $meta }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote $.Release.Namespace }}}]
---
apiVersion: batch/v1
kind: Job
metadata: {{ toJson $job }}
spec:
  backoffLimit: {{ $check | ternary 0 6 }}
  template:
    {{- /* A hook runs before the ConfigMap exists. */}}
    {{- $files := dict "lockstep/node-1" (include "lockstep.firstSettings" (list $ $settings)) "lockstep/nodes" (toYaml $settings)
      "lockstep/brokers" (include "lockstep.allBrokerSettings" $) }}
    metadata: {{- include "lockstep.jobMetadata" (list $ "takeover" $files) | nindent 6 }}
    spec:
      {{- omit (include "lockstep.podBasics" $ | fromYaml) "automountServiceAccountToken" | toYaml | nindent 6 }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      nodeSelector: {{ toJson $.Values.nodeSelector }}
      tolerations: {{ toJson $.Values.tolerations }}
      containers:
        - name: {{ $step }}
          {{- include "lockstep.containerBasics" $ | nindent 10 }}
          args:
            - takeover
            - {{ $step }}
            - --config=/etc/lockstep/lockstep.yaml
            - --nodes=/etc/lockstep/nodes.yaml
            - --brokers=/etc/lockstep/brokers.json
            {{- range $t.changedSettings }}
            - --changed={{ . }}
            {{- end }}
            - --release={{ $.Release.Name }}
            - --service={{ $t.service }}
            - --require-network-policy={{ $t.requireNetworkPolicy }}
            {{- if and $check $t.checkOnly }}
            - --only
            {{- end }}
            {{- with $t.scramUsers.names }}
            - --scram-passwords=/etc/lockstep/scram.passwords
            {{- range . }}
            - {{ print "--scram-user=" . | replace "$" "$$" | quote }}
            {{- end }}
            {{- end }}
          env:
            - {name: LOCKSTEP_RAFT_BOOTSTRAP_QUORUM, value: all}
            {{- range $.Values.node.extraEnv }}
            {{- if and (regexMatch "^LOCKSTEP_(TOPICS|GROUPS|LIMITS|RAFT_MAX)_" .name) (hasKey . "value") }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
          resources: {{ include "lockstep.jobResources" (list $ "128Mi" "1Gi") }}
          volumeMounts: [{name: config, mountPath: /etc/lockstep, readOnly: true}]
      volumes:
        - name: config
          projected:
            defaultMode: 288 # 0440
            sources:
              - downwardAPI:
                  items:
                    - {path: lockstep.yaml, fieldRef: {fieldPath: "metadata.annotations['lockstep/node-1']"}}
                    - {path: nodes.yaml, fieldRef: {fieldPath: "metadata.annotations['lockstep/nodes']"}}
                    - {path: brokers.json, fieldRef: {fieldPath: "metadata.annotations['lockstep/brokers']"}}
              {{- if not $check }}
              - secret: {name: {{ include "lockstep.tlsSecret" $ }}, items: [{key: ca.crt, path: ca.crt}]}
              - secret: {name: {{ include "lockstep.keysSecret" $ }}, items: [{key: admin.token, path: admin.token}]}
              {{- end }}
              {{- if $t.login.username }}
              - {{ include "lockstep.oldPassword" $ }}
              {{- end }}
              {{- if $t.scramUsers.names }}
              - secret: {name: {{ quote $t.scramUsers.secret }}, items: [{key: {{ quote $t.scramUsers.key }}, path: scram.passwords}]}
              {{- end }}
{{- end }}
{{- end }}
