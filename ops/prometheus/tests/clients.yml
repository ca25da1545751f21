# Problems that clients notice or soon will, and forgotten faults.

rule_files: [../rules.yml, ../alerts.yml]
evaluation_interval: 1m

tests:
  - name: slow writes, and fast ones
    interval: 1m
    input_series:
      - series: 'kvraft_commit_duration_seconds_bucket{job="kvraft-node", instance="n1", cluster="demo", node="1", le="0.4096"}'
        values: '0x20'
      - series: 'kvraft_commit_duration_seconds_bucket{job="kvraft-node", instance="n1", cluster="demo", node="1", le="0.8192"}'
        values: '0+100x20'
      - series: 'kvraft_commit_duration_seconds_bucket{job="kvraft-node", instance="n1", cluster="demo", node="1", le="+Inf"}'
        values: '0+100x20'
      - series: 'kvraft_commit_duration_seconds_bucket{job="kvraft-node", instance="m1", cluster="fast", node="1", le="0.0128"}'
        values: '0+100x20'
      - series: 'kvraft_commit_duration_seconds_bucket{job="kvraft-node", instance="m1", cluster="fast", node="1", le="+Inf"}'
        values: '0+100x20'
      # No writes.
      - series: 'kvraft_commit_duration_seconds_bucket{job="kvraft-node", instance="o1", cluster="idle", node="1", le="0.8192"}'
        values: '7x20'
      - series: 'kvraft_commit_duration_seconds_bucket{job="kvraft-node", instance="o1", cluster="idle", node="1", le="+Inf"}'
        values: '7x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: KvraftSlowCommit
      - eval_time: 15m
        alertname: KvraftSlowCommit
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo}
            exp_annotations:
              summary: Writes to cluster demo are slow.
              description: >-
                The p99 write latency of cluster demo, from proposal to apply, is 815.1ms.
              runbook: ops/runbooks/slow-commit.md

  # Three clusters: 10% of requests fail, only invalid requests fail, and 1% fail.
  - name: failed requests, and invalid requests
    interval: 1m
    input_series:
      - series: 'kvraft_client_requests_total{job="kvraft-node", instance="n1", cluster="demo", node="1", kind="write", outcome="ok"}'
        values: '0+50x20'
      - series: 'kvraft_client_requests_total{job="kvraft-node", instance="n2", cluster="demo", node="2", kind="read", outcome="ok"}'
        values: '0+40x20'
      - series: 'kvraft_client_requests_total{job="kvraft-node", instance="n2", cluster="demo", node="2", kind="write", outcome="timed_out"}'
        values: '0+10x20'
      - series: 'kvraft_client_requests_total{job="kvraft-node", instance="m1", cluster="clumsy", node="1", kind="write", outcome="ok"}'
        values: '0+10x20'
      - series: 'kvraft_client_requests_total{job="kvraft-node", instance="m1", cluster="clumsy", node="1", kind="invalid", outcome="invalid"}'
        values: '0+90x20'
      - series: 'kvraft_client_requests_total{job="kvraft-node", instance="o1", cluster="fine", node="1", kind="write", outcome="ok"}'
        values: '0+99x20'
      - series: 'kvraft_client_requests_total{job="kvraft-node", instance="o1", cluster="fine", node="1", kind="write", outcome="no_leader"}'
        values: '0+1x20'
      # No requests.
      - series: 'kvraft_client_requests_total{job="kvraft-node", instance="p1", cluster="idle", node="1", kind="write", outcome="ok"}'
        values: '3x20'
      - series: 'kvraft_client_requests_total{job="kvraft-node", instance="p1", cluster="idle", node="1", kind="write", outcome="busy"}'
        values: '3x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: KvraftRequestErrors
      - eval_time: 15m
        alertname: KvraftRequestErrors
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo}
            exp_annotations:
              summary: Requests to cluster demo are failing.
              description: >-
                10% of the requests to cluster demo were refused or had an unknown outcome. Invalid
                and busy requests are not counted.
              runbook: ops/runbooks/request-errors.md

  - name: requests that pile up, and load that is merely heavy
    interval: 1m
    input_series:
      - series: 'kvraft_requests_pending{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '4000x20'
      - series: 'kvraft_requests_pending{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '256x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: KvraftManyRequestsPending
      - eval_time: 10m
        alertname: KvraftManyRequestsPending
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "1"}
            exp_annotations:
              summary: Requests are piling up on node 1 of demo.
              description: >-
                Node 1 of cluster demo has 4000 requests in flight. At 16384 it refuses new
                requests.
              runbook: ops/runbooks/requests-pending.md

  - name: file descriptors of a node, the supervisor and an unrelated process
    interval: 1m
    input_series:
      - series: 'process_open_fds{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '900x20'
      - series: 'process_max_fds{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1000x20'
      - series: 'process_open_fds{job="kvraft-supervisor", instance="s", cluster="demo"}'
        values: '700x20'
      - series: 'process_max_fds{job="kvraft-supervisor", instance="s", cluster="demo"}'
        values: '1000x20'
      - series: 'process_open_fds{job="other", instance="x"}'
        values: '999x20'
      - series: 'process_max_fds{job="other", instance="x"}'
        values: '1000x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: KvraftFileDescriptors
      - eval_time: 10m
        alertname: KvraftFileDescriptors
        exp_alerts:
          - exp_labels:
              {severity: ticket, job: kvraft-node, instance: n1, cluster: demo, node: "1"}
            exp_annotations:
              summary: A process in cluster demo is running out of file descriptors.
              description: >-
                n1 (kvraft-node) in cluster demo is using 90% of its file descriptor limit.
              runbook: ops/runbooks/file-descriptors.md

  - name: a forgotten fault, and rotating faults
    interval: 1m
    input_series:
      - series: 'kvraft_chaos_faults{job="kvraft-supervisor", instance="s", cluster="demo", kind="partition"}'
        values: '0x5 2x60'
      - series: 'kvraft_chaos_faults{job="kvraft-supervisor", instance="s", cluster="demo", kind="pause"}'
        values: '0x5 1x20 0x5 1x20 0x15'
    alert_rule_test:
      - eval_time: 30m
        alertname: KvraftFaultLeftInForce
      - eval_time: 50m
        alertname: KvraftFaultLeftInForce
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, kind: partition}
            exp_annotations:
              summary: An injected fault is still active in cluster demo.
              description: >-
                Cluster demo still has active injected faults of kind partition (2 in total).
              runbook: ops/runbooks/fault-left-in-force.md
