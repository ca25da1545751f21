# Traffic between nodes.

rule_files: [../rules.yml, ../alerts.yml]
evaluation_interval: 1m

tests:
  - name: a lagging follower whose target is named after its host
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="h3", cluster="demo", node="kvraft-2"}'
        values: '1x20'
      - series: 'kvraft_member_info{job="kvraft-node", instance="h3", cluster="demo", node="kvraft-2", member="7"}'
        values: '1x20'
      - series: 'kvraft_peer_lag_seconds{job="kvraft-node", instance="h1", cluster="demo", node="kvraft-0", peer="7"}'
        values: '60x20'
    alert_rule_test:
      - eval_time: 8m
        alertname: KvraftLaggingFollower
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, peer: "7"}
            exp_annotations:
              summary: Node 7 of demo is not catching up.
              description: >-
                Node 7 of cluster demo is running, but has been behind the leader for 1m 0s.
              runbook: ops/runbooks/lagging-follower.md

  - name: a running follower that does not catch up
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '1x20'
      - series: 'kvraft_member_info{job="kvraft-node", instance="n3", cluster="demo", node="3", member="3"}'
        values: '1x20'
      - series: 'kvraft_peer_lag_seconds{job="kvraft-node", instance="n1", cluster="demo", node="1", peer="3"}'
        values: '0x5 60+60x15'
      - series: 'kvraft_peer_lag_seconds{job="kvraft-node", instance="n2", cluster="demo", node="2", peer="3"}'
        values: '0x20'
      - series: 'kvraft_peer_lag_entries{job="kvraft-node", instance="n1", cluster="demo", node="1", peer="3"}'
        values: '0x5 2000+2000x15'
    alert_rule_test:
      - eval_time: 6m
        alertname: KvraftLaggingFollower
      - eval_time: 8m
        alertname: KvraftLaggingFollower
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, peer: "3"}
            exp_annotations:
              summary: Node 3 of demo is not catching up.
              description: >-
                Node 3 of cluster demo is running, but has been behind the leader for 3m 0s.
              runbook: ops/runbooks/lagging-follower.md
      - eval_time: 12m
        alertname: KvraftFollowerFarBehind
      - eval_time: 18m
        alertname: KvraftFollowerFarBehind
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, peer: "3"}
            exp_annotations:
              summary: Node 3 of demo is far behind.
              description: >-
                Node 3 of cluster demo is 26000 entries behind the leader. It may need a snapshot.
              runbook: ops/runbooks/lagging-follower.md

  # Node 2 lags by seconds, which is normal under load. Node 3 is down. Node 4 was removed, but the
  # leader at that time still reports its last known lag.
  - name: lag that needs no alert
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '1x20'
      - series: 'kvraft_member_info{job="kvraft-node", instance="n2", cluster="demo", node="2", member="2"}'
        values: '1x20'
      - series: 'up{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '0x20'
      - series: 'kvraft_member_info{job="kvraft-node", instance="n3", cluster="demo", node="3", member="3"}'
        values: '1x20'
      - series: 'kvraft_peer_lag_seconds{job="kvraft-node", instance="n1", cluster="demo", node="1", peer="2"}'
        values: '4x20'
      - series: 'kvraft_peer_lag_entries{job="kvraft-node", instance="n1", cluster="demo", node="1", peer="2"}'
        values: '5000x20'
      - series: 'kvraft_peer_lag_seconds{job="kvraft-node", instance="n1", cluster="demo", node="1", peer="3"}'
        values: '60+60x20'
      - series: 'kvraft_peer_lag_entries{job="kvraft-node", instance="n1", cluster="demo", node="1", peer="3"}'
        values: '20000x20'
      - series: 'kvraft_peer_lag_seconds{job="kvraft-node", instance="n1", cluster="demo", node="1", peer="4"}'
        values: '100x20'
      - series: 'kvraft_peer_lag_entries{job="kvraft-node", instance="n1", cluster="demo", node="1", peer="4"}'
        values: '20000x20'
    alert_rule_test:
      - eval_time: 15m
        alertname: KvraftLaggingFollower
      - eval_time: 15m
        alertname: KvraftFollowerFarBehind

  - name: a broken link between running nodes, and links to a node that is down
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x20'
      - series: 'kvraft_member_info{job="kvraft-node", instance="n1", cluster="demo", node="1", member="1"}'
        values: '1x20'
      - series: 'up{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '1x20'
      - series: 'kvraft_member_info{job="kvraft-node", instance="n2", cluster="demo", node="2", member="2"}'
        values: '1x20'
      - series: 'up{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '0x20'
      - series: 'kvraft_member_info{job="kvraft-node", instance="n3", cluster="demo", node="3", member="3"}'
        values: '1x20'
      - series: 'kvraft_peer_connected{job="kvraft-node", instance="n1", cluster="demo", node="1", peer="2"}'
        values: '0x20'
      - series: 'kvraft_peer_connected{job="kvraft-node", instance="n1", cluster="demo", node="1", peer="3"}'
        values: '0x20'
      - series: 'kvraft_peer_connected{job="kvraft-node", instance="n2", cluster="demo", node="2", peer="1"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: KvraftPeerDisconnected
      - eval_time: 8m
        alertname: KvraftPeerDisconnected
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "1", peer: "2"}
            exp_annotations:
              summary: Node 1 of demo cannot reach node 2.
              description: >-
                Node 1 of cluster demo cannot deliver messages to node 2, although both are running.
              runbook: ops/runbooks/peer-disconnected.md

  - name: invalid messages and batches
    interval: 1m
    input_series:
      - series: 'kvraft_peer_messages_rejected_total{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x15 0 2 4 6 8 10 10x10'
      - series: 'kvraft_peer_batches_refused_total{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x30'
      # This happened long ago and the node has restarted since, so there is no increase.
      - series: 'kvraft_peer_messages_rejected_total{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '3x5 0x25'
      - series: 'kvraft_peer_batches_refused_total{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '1x5 0x25'
    alert_rule_test:
      - eval_time: 14m
        alertname: KvraftMalformedPeer
      - eval_time: 22m
        alertname: KvraftMalformedPeer
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "1"}
            exp_annotations:
              summary: Node 1 of demo is receiving invalid messages.
              description: >-
                Node 1 of cluster demo recently refused 10 messages or batches. They were malformed,
                addressed to another node, or of a kind that no correct member sends.
              runbook: ops/runbooks/malformed-peer.md
