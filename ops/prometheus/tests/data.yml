# Integrity of the stored data.

rule_files: [../rules.yml, ../alerts.yml]
evaluation_interval: 1m

tests:
  - name: a repaired log, a stuck repair and an intact log
    interval: 1m
    input_series:
      - series: 'kvraft_log_corrupt_records_total{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x20'
      - series: 'kvraft_log_repair_missing_entries{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x20'
      - series: 'kvraft_log_corrupt_records_total{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '4x20'
      - series: 'kvraft_log_repair_missing_entries{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '4x3 0x17'
      - series: 'kvraft_log_corrupt_records_total{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '2x20'
      - series: 'kvraft_log_repair_missing_entries{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 10m
        alertname: KvraftCorruption
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "2"}
            exp_annotations:
              summary: The log of node 2 of demo was damaged.
              description: >-
                Node 2 of cluster demo could not read 4 log entries at startup and had to request
                them from its peers. Its disk is unreliable.
              runbook: ops/runbooks/corruption.md
          - exp_labels: {severity: ticket, cluster: demo, node: "3"}
            exp_annotations:
              summary: The log of node 3 of demo was damaged.
              description: >-
                Node 3 of cluster demo could not read 2 log entries at startup and had to request
                them from its peers. Its disk is unreliable.
              runbook: ops/runbooks/corruption.md
      # A repair takes a moment.
      - eval_time: 3m
        alertname: KvraftRepairStuck
      - eval_time: 10m
        alertname: KvraftRepairStuck
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "3"}
            exp_annotations:
              summary: Node 3 of demo cannot repair its log.
              description: >-
                Node 3 of cluster demo still needs copies of 1 damaged entries. It does not vote or
                serve requests until it has them.
              runbook: ops/runbooks/corruption.md

  - name: a damaged snapshot and an intact one
    interval: 1m
    input_series:
      - series: 'kvraft_snapshots_damaged_total{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x10'
      - series: 'kvraft_snapshots_damaged_total{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '0x4 1x5'
    alert_rule_test:
      - eval_time: 3m
        alertname: KvraftSnapshotDamaged
      - eval_time: 6m
        alertname: KvraftSnapshotDamaged
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "2"}
            exp_annotations:
              summary: A snapshot of node 2 of demo was damaged.
              description: >-
                Node 2 of cluster demo found a snapshot file damaged or missing, and has to replace
                it. Its disk is unreliable, or someone changes its files.
              runbook: ops/runbooks/corruption.md

  - name: replicas that differ
    interval: 1m
    input_series:
      - series: 'kvraft_state_disagreed{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x5 1x5'
      - series: 'kvraft_state_disagreed{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '0x5 1x5'
      - series: 'kvraft_state_disagreed{job="kvraft-node", instance="m1", cluster="other", node="1"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: KvraftReplicaDisagreement
      - eval_time: 6m
        alertname: KvraftReplicaDisagreement
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo}
            exp_annotations:
              summary: The replicas of cluster demo differ.
              description: >-
                2 nodes in cluster demo report that the replicas' states differ and that no majority
                agrees. They are refusing writes.
              runbook: ops/runbooks/disagreement.md

  - name: a recent violation, and an old one
    interval: 1m
    input_series:
      - series: 'kvraft_verify_violations_total{job="kvraft-supervisor", instance="s", cluster="demo", property="linearizability"}'
        values: '0x44 2x60'
      - series: 'kvraft_verify_violations_total{job="kvraft-supervisor", instance="s", cluster="demo", property="locks"}'
        values: '0x104'
      - series: 'kvraft_verify_violations_total{job="kvraft-supervisor", instance="t", cluster="other", property="watches"}'
        values: '5x104'
    alert_rule_test:
      - eval_time: 44m
        alertname: KvraftTrialViolation
      - eval_time: 60m
        alertname: KvraftTrialViolation
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo, property: linearizability}
            exp_annotations:
              summary: A trial of cluster demo found a violation of linearizability.
              description: >-
                Trials of cluster demo recently found 2 violations of linearizability.
              runbook: ops/runbooks/violation.md
      - eval_time: 90m
        alertname: KvraftTrialViolation

  - name: an intact log
    interval: 1m
    input_series:
      - series: 'kvraft_log_corrupt_records_total{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x10'
      - series: 'kvraft_log_repair_missing_entries{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: KvraftCorruption

  - name: a node is convicted
    interval: 1m
    input_series:
      - series: 'kvraft_supervisor_node_convicted{job="kvraft-supervisor", instance="s", cluster="demo", node="3"}'
        values: '0x4 1x5'
    alert_rule_test:
      - eval_time: 3m
        alertname: KvraftLiarConvicted
      - eval_time: 6m
        alertname: KvraftLiarConvicted
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo, node: "3"}
            exp_annotations:
              summary: Node 3 of demo has lied.
              description: >-
                Node 3 of cluster demo has signed votes that contradict each other. It uses up one
                of the faults that the cluster tolerates.
              runbook: ops/runbooks/liar.md
