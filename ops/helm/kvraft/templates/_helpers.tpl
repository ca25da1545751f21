{{/* Short enough for the names of pods, jobs and revisions that begin with it. */}}
{{- define "kvraft.name" -}}
{{- if gt (len .Release.Name) 40 }}{{ fail "the release's name may have at most 40 characters" }}{{ end -}}
{{ .Release.Name }}
{{- end }}

{{- define "kvraft.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "kvraft.labels" -}}
app.kubernetes.io/name: kvraft
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "kvraft.selector" -}}
{{ include "kvraft.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* The hosts of all pods, separated by commas. */}}
{{- define "kvraft.peers" -}}
{{- if ne (mod (int .Values.replicas) 2) 1 }}{{ fail "replicas must be an odd number" }}{{ end -}}
{{- range $ordinal := until (int .Values.replicas) -}}
{{- if $ordinal }},{{ end -}}
{{ include "kvraft.name" $ }}-{{ $ordinal }}.{{ include "kvraft.name" $ }}-peers.{{ include "kvraft.domain" $ }}
{{- end -}}
{{- end }}

{{/* The names of the client service, as a JSON list. */}}
{{- define "kvraft.serviceNames" -}}
{{- $name := include "kvraft.name" . -}}
{{- $namespaced := printf "%s.%s" $name .Release.Namespace -}}
{{ list $name $namespaced (printf "%s.svc" $namespaced) (printf "%s.%s" $name (include "kvraft.domain" .)) | toJson }}
{{- end }}

{{/* The names in the nodes' certificate, as a JSON list. */}}
{{- define "kvraft.dnsNames" -}}
{{- $pods := printf "*.%s-peers.%s" (include "kvraft.name" .) (include "kvraft.domain" .) -}}
{{ append (include "kvraft.serviceNames" . | fromJsonArray) $pods | toJson }}
{{- end }}

{{- define "kvraft.hasTls" -}}
{{- if not (has .Values.tls.source (list "chart" "cert-manager" "existing" "none")) -}}
{{ fail "tls.source must be chart, cert-manager, existing or none" }}
{{- end -}}
{{- if ne .Values.tls.source "none" }}true{{ end -}}
{{- end }}

{{- define "kvraft.pod" -}}
automountServiceAccountToken: false
# Their variables could be taken for options of kvraft.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- end }}

{{- define "kvraft.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "kvraft.restrictions" . }}
{{- end }}

{{- define "kvraft.restrictions" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/*
Variables with which kvctl works in a pod. Takes the context and the endpoints, which must include
pods: the client service reaches none during an outage.
*/}}
{{- define "kvraft.clientEnv" -}}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- {name: KVRAFT_ENDPOINTS, value: {{ last . | quote }} }
{{- if include "kvraft.hasTls" (first .) }}
- {name: KVRAFT_CACERT, value: /root-tls/ca.crt}
- {name: KVRAFT_CERT, value: /root-tls/tls.crt}
- {name: KVRAFT_KEY, value: /root-tls/tls.key}
{{- end }}
{{- end }}

{{- define "kvraft.mounts" -}}
- {name: tmp, mountPath: /tmp}
{{- if include "kvraft.hasTls" . }}
- {name: root-tls, mountPath: /root-tls, readOnly: true}
{{- end }}
{{- end }}

{{- define "kvraft.volumes" -}}
- {name: tmp, emptyDir: {}}
{{- if include "kvraft.hasTls" . }}
- name: root-tls
  secret: {secretName: {{ include "kvraft.name" . }}-root, defaultMode: 288}
{{- end }}
{{- end }}
