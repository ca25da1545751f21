# Example for an existing Prometheus: copy the two jobs and `rule_files`.
#
# Each cluster's supervisor writes nodes.json and supervisor.json to ops/prometheus/targets in the
# cluster's directory. It updates them when nodes join, leave or change ports. Put that directory in
# the two paths below. For several clusters, list several files.
#
# Every target has a `cluster` label (the cluster's name), and node targets also have `node` (the
# node's id). The rules depend on these labels and on the two job names.
#
# If the cluster uses TLS, add these settings to both jobs:
#
#   scheme: https
#   tls_config: { ca_file: /path/to/cluster/tls/supervisor/ca.crt }
#
# If its metrics need a token, add this one:
#
#   authorization: { credentials_file: /path/to/token }

global:
  scrape_interval: 5s
  scrape_timeout: 4s
  evaluation_interval: 5s

rule_files:
  - rules.yml
  - alerts.yml

scrape_configs:
  - job_name: kvraft-node
    file_sd_configs:
      - files:
          - /path/to/targets/nodes.json         # put the right directory here

  # The supervisor's metrics have their own `node` label, so its targets do not set one.
  - job_name: kvraft-supervisor
    file_sd_configs:
      - files:
          - /path/to/targets/supervisor.json    # and here
