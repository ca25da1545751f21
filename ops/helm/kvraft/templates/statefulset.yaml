{{- $scheme := include "kvraft.hasTls" . | empty | ternary "HTTP" "HTTPS" }}
{{- $host := printf "$(POD_NAME).%s-peers.%s" (include "kvraft.name" .) (include "kvraft.domain" .) }}
{{- /* `helm upgrade --reuse-values` ignores the defaults in values.yaml. */}}
{{- $stopTimeout := .Values.stopTimeoutSeconds | default 3600 | int }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "kvraft.name" . }}
  labels: {{- include "kvraft.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "kvraft.name" . }}-peers
  replicas: {{ .Values.replicas }}
  # No pod is ready before a majority runs. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels: {{- include "kvraft.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "kvraft.selector" . | nindent 8 }}
      annotations:
        checksum/settings: {{ sha256sum .Values.settings | quote }}
    spec:
      {{- include "kvraft.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $stopTimeout 60 }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "kvraft.selector" . | fromYaml)) }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $term }}
          {{- else if eq .Values.antiAffinity "preferred" }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {{ toJson $term }} }
          {{- else }}{{ fail "antiAffinity must be required or preferred" }}{{ end }}
      containers:
        - name: kvnode
          {{- include "kvraft.container" . | nindent 10 }}
          command: [kvnode, run]
          env:
            {{- /* A list of all pods would restart them whenever their number changes. */}}
            {{- $endpoints := printf "%s,%s.%s" $host (include "kvraft.name" .) (include "kvraft.domain" .) }}
            {{- include "kvraft.clientEnv" (list . $endpoints) | nindent 12 }}
            - {name: KVRAFT_HOST, value: {{ $host }} }
            - {name: KVRAFT_PEERS_FILE, value: /config/peers}
            - {name: KVRAFT_CLUSTER_FILE, value: /config/cluster}
            - {name: KVRAFT_SETTINGS, value: /config/settings.toml}
            - {name: KVRAFT_DATA, value: /var/lib/kvraft/data}
            - {name: KVRAFT_LISTEN, value: {{ quote .Values.listen }} }
            {{- if include "kvraft.hasTls" . }}
            - {name: KVRAFT_TLS, value: /tls}
            - {name: KVRAFT_NO_CLIENT_CERTIFICATES, value: {{ not .Values.tls.clientCertificates | quote }} }
            {{- else }}
            - {name: KVRAFT_INSECURE, value: "true"}
            {{- end }}
            {{- with .Values.maxTxnOps }}
            - {name: KVRAFT_MAX_TXN_OPS, value: {{ toJson . | trimAll "\"" | quote }} }
            {{- end }}
            {{- with .Values.maxRequestBytes }}
            - {name: KVRAFT_MAX_REQUEST_BYTES, value: {{ toJson . | trimAll "\"" | quote }} }
            {{- end }}
            {{- with .Values.maxVersion }}
            - {name: KVRAFT_MAX_VERSION, value: {{ quote . }} }
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # Reading a large log takes a while.
          startupProbe:
            httpGet: {path: /health, port: metrics, scheme: {{ $scheme }} }
            periodSeconds: 1
            failureThreshold: 600
          # It must not depend on a leader: a restart would not bring one back.
          livenessProbe:
            httpGet: {path: /health, port: metrics, scheme: {{ $scheme }} }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: metrics, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            # A rollout deletes a pod even while another is unready, and routes to a pod outlast
            # its deletion for a moment.
            preStop:
              exec:
                command: [kvctl, cluster, wait, --can-stop, --drain, 3s, --timeout, {{ $stopTimeout }}s]
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            {{- include "kvraft.mounts" . | nindent 12 }}
            - {name: config, mountPath: /config, readOnly: true}
            - {name: data, mountPath: /var/lib/kvraft}
            {{- if include "kvraft.hasTls" . }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
      volumes:
        {{- include "kvraft.volumes" . | nindent 8 }}
        {{- if include "kvraft.hasTls" . }}
        - name: tls
          secret: {secretName: {{ include "kvraft.name" . }}-node, defaultMode: 288}
        {{- end }}
        - name: config
          projected:
            sources:
              - configMap: {name: {{ include "kvraft.name" . }} }
              - configMap: {name: {{ include "kvraft.name" . }}-founding, optional: true}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "kvraft.name" . }}
  labels: {{- include "kvraft.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "kvraft.selector" . | nindent 6 }}
