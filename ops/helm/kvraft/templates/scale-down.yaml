{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kvraft.name" .) }}
{{- $shrinks := and $current (gt (int $current.spec.replicas) (int .Values.replicas)) }}
# Members must leave before their pods stop, or the remaining ones might lack a majority.
# A rollback runs the hooks of the release that it returns to, so every release has this one.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "kvraft.name" . }}-scale-down
  labels: {{- include "kvraft.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if $shrinks }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  template:
    metadata:
      labels: {{- include "kvraft.labels" . | nindent 8 }}
    spec:
      {{- include "kvraft.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: kvctl
          {{- include "kvraft.container" . | nindent 10 }}
          command: [kvctl, member, retain, {{ include "kvraft.peers" . | quote }}]
          env: {{- include "kvraft.clientEnv" (list . (include "kvraft.peers" .)) | nindent 12 }}
          volumeMounts: {{- include "kvraft.mounts" . | nindent 12 }}
      volumes: {{- include "kvraft.volumes" . | nindent 8 }}
