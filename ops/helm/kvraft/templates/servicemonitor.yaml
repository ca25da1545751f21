{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "kvraft.name" . }}
  labels: {{- include "kvraft.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "kvraft.labels" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: metrics
      {{- /* An upgrade with --reuse-values lacks values that the former chart did not have. */}}
      interval: {{ .Values.serviceMonitor.interval | default "5s" | quote }}
      {{- if include "kvraft.hasTls" . }}
      scheme: https
      tlsConfig:
        serverName: {{ include "kvraft.name" . }}
        ca:
          secret: {name: {{ include "kvraft.name" . }}-node, key: ca.crt}
      {{- end }}
      # The labels that kvraft's alerts and dashboards select by.
      relabelings:
        - {targetLabel: job, replacement: kvraft-node}
        - {targetLabel: cluster, replacement: {{ include "kvraft.name" . | quote }} }
        - {targetLabel: node, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
