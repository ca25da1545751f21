{{- if .Values.backup.enabled }}
{{- $files := set (include "kvraft.labels" . | fromYaml) "app.kubernetes.io/component" "backups" }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "kvraft.name" . }}-backups
  labels: {{- include "kvraft.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.backup.size }}
---
# Gives `kubectl exec` and `kubectl cp` access to the files. Many storage classes also bind a claim
# only when a pod uses it, and `helm --wait` waits for that.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "kvraft.name" . }}-backups
  labels: {{- include "kvraft.labels" . | nindent 4 }}
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {{ toJson $files }}
  template:
    metadata:
      labels: {{ toJson $files }}
    spec:
      {{- include "kvraft.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 1
      containers:
        - name: files
          image: {{ .Values.backup.image | default "busybox:1.37" | quote }}
          {{- include "kvraft.restrictions" . | nindent 10 }}
          command: [sleep, "2147483647"]
          workingDir: /backups
          volumeMounts:
            - {name: backups, mountPath: /backups}
      volumes:
        - name: backups
          persistentVolumeClaim:
            claimName: {{ include "kvraft.name" . }}-backups
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "kvraft.name" . }}-backup
  labels: {{- include "kvraft.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        metadata:
          labels: {{- include "kvraft.labels" . | nindent 12 }}
        spec:
          {{- include "kvraft.pod" . | nindent 10 }}
          restartPolicy: Never
          # Only one machine can mount the claim.
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels: {{ toJson $files }}
          containers:
            - name: kvctl
              {{- include "kvraft.container" . | nindent 14 }}
              command: [kvctl, snapshot, save, /backups/$(POD_NAME).snap, --keep, {{ quote .Values.backup.keep }}]
              env: {{- include "kvraft.clientEnv" (list . (include "kvraft.peers" .)) | nindent 16 }}
              volumeMounts:
                {{- include "kvraft.mounts" . | nindent 16 }}
                - {name: backups, mountPath: /backups}
          volumes:
            {{- include "kvraft.volumes" . | nindent 12 }}
            - name: backups
              persistentVolumeClaim:
                claimName: {{ include "kvraft.name" . }}-backups
{{- end }}
