# Disks and disk space.

rule_files: [../rules.yml, ../alerts.yml]
evaluation_interval: 1m

tests:
  # One sync in ten takes 0.2 to 0.4 s on node 3, and one in a thousand on node 1.
  - name: a slow disk, and one that is slow once in a while
    interval: 1m
    input_series:
      - series: 'kvraft_log_fsync_duration_seconds_bucket{job="kvraft-node", instance="n3", cluster="demo", node="3", le="0.0064"}'
        values: '0+900x20'
      - series: 'kvraft_log_fsync_duration_seconds_bucket{job="kvraft-node", instance="n3", cluster="demo", node="3", le="0.2048"}'
        values: '0+900x20'
      - series: 'kvraft_log_fsync_duration_seconds_bucket{job="kvraft-node", instance="n3", cluster="demo", node="3", le="0.4096"}'
        values: '0+1000x20'
      - series: 'kvraft_log_fsync_duration_seconds_bucket{job="kvraft-node", instance="n3", cluster="demo", node="3", le="+Inf"}'
        values: '0+1000x20'
      - series: 'kvraft_log_fsync_duration_seconds_bucket{job="kvraft-node", instance="n1", cluster="demo", node="1", le="0.0064"}'
        values: '0+999x20'
      - series: 'kvraft_log_fsync_duration_seconds_bucket{job="kvraft-node", instance="n1", cluster="demo", node="1", le="0.2048"}'
        values: '0+999x20'
      - series: 'kvraft_log_fsync_duration_seconds_bucket{job="kvraft-node", instance="n1", cluster="demo", node="1", le="0.4096"}'
        values: '0+1000x20'
      - series: 'kvraft_log_fsync_duration_seconds_bucket{job="kvraft-node", instance="n1", cluster="demo", node="1", le="+Inf"}'
        values: '0+1000x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: KvraftSlowFsync
      - eval_time: 15m
        alertname: KvraftSlowFsync
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "3"}
            exp_annotations:
              summary: The disk of node 3 of demo is slow.
              description: >-
                The p99 fsync latency on node 3 of cluster demo is 389.1ms.
              runbook: ops/runbooks/slow-fsync.md

  - name: a full disk, and one that was full for a moment
    interval: 1m
    input_series:
      - series: 'kvraft_disk_full{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x5 1x15'
      - series: 'kvraft_disk_full{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '0x5 1 0x15'
    alert_rule_test:
      - eval_time: 6m
        alertname: KvraftDiskFull
      - eval_time: 8m
        alertname: KvraftDiskFull
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "1"}
            exp_annotations:
              summary: The disk of node 1 of demo is full.
              description: >-
                Node 1 of cluster demo is refusing writes because its disk is full.
              runbook: ops/runbooks/disk-full.md

  - name: high quota usage, low quota usage and no quota
    interval: 1m
    input_series:
      - series: 'etcd_mvcc_db_total_size_in_bytes{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '900x20'
      - series: 'etcd_server_quota_backend_bytes{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1000x20'
      - series: 'etcd_mvcc_db_total_size_in_bytes{job="kvraft-node", instance="m1", cluster="some", node="1"}'
        values: '700x20'
      - series: 'etcd_server_quota_backend_bytes{job="kvraft-node", instance="m1", cluster="some", node="1"}'
        values: '1000x20'
      - series: 'etcd_mvcc_db_total_size_in_bytes{job="kvraft-node", instance="o1", cluster="off", node="1"}'
        values: '900x20'
      - series: 'etcd_server_quota_backend_bytes{job="kvraft-node", instance="o1", cluster="off", node="1"}'
        values: '-1x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: KvraftQuotaNearlyUsed
      - eval_time: 10m
        alertname: KvraftQuotaNearlyUsed
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo}
            exp_annotations:
              summary: Cluster demo has nearly used up its quota.
              description: >-
                Cluster demo is using 90% of its quota. At 100% it raises an alarm and refuses
                writes.
              runbook: ops/runbooks/quota.md

  - name: a raised alarm, and one that only a node out of touch remembers
    interval: 1m
    input_series:
      - series: 'kvraft_alarm_raised{job="kvraft-node", instance="n1", cluster="demo", node="1", alarm="nospace"}'
        values: '0x5 1x5 0x10'
      - series: 'kvraft_ready{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x20'
      - series: 'kvraft_alarm_raised{job="kvraft-node", instance="n2", cluster="demo", node="2", alarm="nospace"}'
        values: '0x5 1x15'
      - series: 'kvraft_ready{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '1x8 0x12'
    alert_rule_test:
      - eval_time: 8m
        alertname: KvraftQuotaExhausted
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo}
            exp_annotations:
              summary: Cluster demo refuses puts because of its quota.
              description: >-
                Cluster demo has raised the alarm NOSPACE. It refuses puts until someone frees space
                and disarms the alarm.
              runbook: ops/runbooks/quota.md
      - eval_time: 15m
        alertname: KvraftQuotaExhausted

  - name: snapshots that fail, and one that failed once
    interval: 1m
    input_series:
      - series: 'kvraft_snapshots_failed_total{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0+6x20'
      - series: 'kvraft_snapshots_failed_total{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '0x10 1x10'
    alert_rule_test:
      - eval_time: 1m
        alertname: KvraftSnapshotFailing
      - eval_time: 15m
        alertname: KvraftSnapshotFailing
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "1"}
            exp_annotations:
              summary: Node 1 of demo cannot take snapshots.
              description: >-
                60 snapshots recently failed on node 1 of cluster demo. Its log will grow until one
                succeeds.
              runbook: ops/runbooks/snapshot-failing.md
