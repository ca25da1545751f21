# Processes: nodes and the supervisor.

rule_files: [../rules.yml, ../alerts.yml]
evaluation_interval: 1m

tests:
  - name: a paused node does not respond
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x20'
      - series: 'up{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '1x5 0x15'
    alert_rule_test:
      - eval_time: 6m
        alertname: KvraftMemberDown
      - eval_time: 8m
        alertname: KvraftMemberDown
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "3"}
            exp_annotations:
              summary: Node 3 of demo is down.
              description: >-
                Node 3 of cluster demo is not responding, has left the targets, or is not running
                according to the supervisor.
              runbook: ops/runbooks/member-down.md

  # The node alternates between starting and backing off, but is up whenever Prometheus scrapes it.
  - name: a flapping node
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '1x5 1 0 1 0 1 0 1x10'
      - series: 'kvraft_supervisor_node_state{job="kvraft-supervisor", instance="s", cluster="demo", node="3", state="running"}'
        values: '1x5 0 0 0 0 0 0 0x10'
      - series: 'kvraft_supervisor_node_state{job="kvraft-supervisor", instance="s", cluster="demo", node="3", state="starting"}'
        values: '0x5 1 0 1 0 1 0 1x10'
      - series: 'kvraft_supervisor_node_state{job="kvraft-supervisor", instance="s", cluster="demo", node="3", state="backing-off"}'
        values: '0x5 0 1 0 1 0 1 0x10'
    alert_rule_test:
      - eval_time: 10m
        alertname: KvraftMemberDown
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "3"}
            exp_annotations:
              summary: Node 3 of demo is down.
              description: >-
                Node 3 of cluster demo is not responding, has left the targets, or is not running
                according to the supervisor.
              runbook: ops/runbooks/member-down.md

  - name: a brief pause, and a restart on another port
    interval: 30s
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x10 0 1x20'
      - series: 'up{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '1x10 0x20'
      - series: 'up{job="kvraft-node", instance="n2-new", cluster="demo", node="2"}'
        values: '_x10 1x20'
      - series: 'kvraft_supervisor_node_state{job="kvraft-supervisor", instance="s", cluster="demo", node="1", state="running"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 6m
        alertname: KvraftMemberDown
      - eval_time: 10m
        alertname: KvraftMemberDown

  - name: a crash-looping node, and one that is only backing off
    interval: 1m
    input_series:
      - series: 'kvraft_supervisor_node_state{job="kvraft-supervisor", instance="s", cluster="demo", node="3", state="crash-looping"}'
        values: '0x5 1x15'
      - series: 'kvraft_supervisor_node_state{job="kvraft-supervisor", instance="s", cluster="demo", node="2", state="crash-looping"}'
        values: '0x20'
      - series: 'kvraft_supervisor_node_state{job="kvraft-supervisor", instance="s", cluster="demo", node="2", state="backing-off"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 6m
        alertname: KvraftCrashLooping
      - eval_time: 10m
        alertname: KvraftCrashLooping
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "3"}
            exp_annotations:
              summary: The supervisor gave up on node 3 of demo.
              description: >-
                Node 3 of cluster demo crashed too often, or rejects its configuration or data. The
                supervisor will not restart it automatically.
              runbook: ops/runbooks/crash-looping.md

  - name: a node that crashes every few minutes, and one that is killed as often
    interval: 1m
    input_series:
      - series: 'kvraft_supervisor_restarts_total{job="kvraft-supervisor", instance="s", cluster="demo", node="3", reason="died"}'
        values: '0x9 1x9 2x9 3x9 4x9 5x9'
      - series: 'kvraft_supervisor_restarts_total{job="kvraft-supervisor", instance="s", cluster="demo", node="2", reason="killed"}'
        values: '0x9 1x9 2x9 3x9 4x9 5x9'
      - series: 'kvraft_supervisor_restarts_total{job="kvraft-supervisor", instance="s", cluster="demo", node="2", reason="died"}'
        values: '0x9 1x45'
    alert_rule_test:
      - eval_time: 0m
        alertname: KvraftDiesOften
      - eval_time: 45m
        alertname: KvraftDiesOften
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "3"}
            exp_annotations:
              summary: Node 3 of demo keeps crashing.
              description: >-
                Node 3 of cluster demo recently crashed and was restarted 3 times.
              runbook: ops/runbooks/crash-looping.md

  - name: a missing supervisor, and one that is replaced
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-supervisor", instance="s", cluster="demo"}'
        values: '1x5 0x15'
      - series: 'up{job="kvraft-supervisor", instance="t", cluster="other"}'
        values: '1x5 0x3 1x12'
    alert_rule_test:
      - eval_time: 8m
        alertname: KvraftSupervisorDown
      - eval_time: 12m
        alertname: KvraftSupervisorDown
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo}
            exp_annotations:
              summary: The supervisor of cluster demo is down.
              description: >-
                The supervisor of cluster demo is not responding. The nodes keep running, but will
                not be restarted if they crash.
              runbook: ops/runbooks/supervisor-down.md

  - name: a member leaves the targets
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="h1", cluster="demo", node="h1"}'
        values: '1x20'
      - series: 'kvraft_ready{job="kvraft-node", instance="h1", cluster="demo", node="h1"}'
        values: '1x20'
      - series: 'kvraft_member_info{job="kvraft-node", instance="h1", cluster="demo", node="h1", member="1"}'
        values: '1x20'
      - series: 'kvraft_member_impaired{job="kvraft-node", instance="h1", cluster="demo", node="h1", member="1"}'
        values: '0x20'
      - series: 'kvraft_member_impaired{job="kvraft-node", instance="h1", cluster="demo", node="h1", member="2"}'
        values: '0x20'
      - series: 'up{job="kvraft-node", instance="h2", cluster="demo", node="h2"}'
        values: '1x5 stale'
      - series: 'kvraft_member_info{job="kvraft-node", instance="h2", cluster="demo", node="h2", member="2"}'
        values: '1x5 stale'
    alert_rule_test:
      - eval_time: 5m
        alertname: KvraftMemberDown
      - eval_time: 9m
        alertname: KvraftMemberDown
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "2"}
            exp_annotations:
              summary: Node 2 of demo is down.
              description: >-
                Node 2 of cluster demo is not responding, has left the targets, or is not running
                according to the supervisor.
              runbook: ops/runbooks/member-down.md
