# Number of nodes. It must be odd. Change it with `helm upgrade`, not with `kubectl scale`.
replicas: 3

image:
  # Where you have pushed the image from `make packages`.
  repository: kvraft
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

storage:
  size: 10Gi
  # The default is the cluster's default class.
  className: ""

founding:
  # Time after the installation in which empty pods may found a cluster. Later, they wait.
  window: 1h
  # Null opens the window at `helm install` only. True opens it at an upgrade too, and false never.
  allowed: null

tls:
  # chart: Helm signs the certificates once. cert-manager: `issuer` signs and renews them.
  # existing: you supply the secrets NAME-node and NAME-root. none: any pod has full access.
  source: chart
  issuer:
    name: ""
    kind: Issuer
  # If false, clients need no certificate.
  clientCertificates: true

# Further settings, named as in node.toml.
settings: ""

# Highest version of the state machine to agree to. It keeps a downgrade possible.
maxVersion: null

# Limits on one request, as in etcd. The defaults are 128 and 1536KiB, and the largest size is 10MiB.
maxTxnOps: null
maxRequestBytes: null

# Time for which a deleted pod keeps running while the quorum depends on it.
stopTimeoutSeconds: 3600

# required: one pod per machine. preferred: pods share a machine if there are too few.
antiAffinity: required

clusterDomain: cluster.local
# Use "::" if pods have IPv6 addresses.
listen: 0.0.0.0

resources:
  requests:
    cpu: 500m
    memory: 1Gi
nodeSelector: {}
tolerations: []

# Needs the Prometheus operator.
serviceMonitor:
  enabled: false
  # Time between scrapes. With a longer one, the dashboards miss faults and elections.
  interval: 5s
  labels: {}

backup:
  enabled: false
  schedule: "0 3 * * *"
  # Number of snapshots to keep.
  keep: 7
  size: 20Gi
  className: ""
  # Image of the pod through which you list and fetch the files.
  image: busybox:1.37
