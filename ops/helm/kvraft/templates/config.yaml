{{- $allowed := kindIs "bool" .Values.founding.allowed | ternary .Values.founding.allowed .Release.IsInstall }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kvraft.name" . }}
  labels: {{- include "kvraft.labels" . | nindent 4 }}
data:
  # Nodes read these two files again while they run.
  peers: {{ include "kvraft.peers" . }}
  cluster: found_until = 0
  settings.toml: |
    {{- $settings := .Values.settings }}
    {{- $hosts := printf "allowed_hosts = %s" (include "kvraft.serviceNames" .) }}
    {{- $table := `(?m)^[ \t]*\[ *clients *\].*` }}
    {{- if not (regexMatch `(?m)^[^#\n]*allowed_hosts` $settings) }}
    {{- $inTable := regexReplaceAllLiteral $table $settings (printf "[clients]\n%s" $hosts) }}
    {{- $settings = regexMatch $table $settings | ternary $inTable (printf "clients.%s\n%s" $hosts $settings) }}
    {{- end }}
    {{- $settings | nindent 4 }}
---
# Overrides the file above. It is a hook, so that a rollback does not restore an earlier deadline.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kvraft.name" . }}-founding
  labels: {{- include "kvraft.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
data:
  cluster: found_until = {{ $allowed | ternary (now | mustDateModify .Values.founding.window | unixEpoch) 0 }}
