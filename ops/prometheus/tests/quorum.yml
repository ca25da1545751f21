# Leaders, votes and quorums. Each alert has a case that fires and the closest harmless case.

rule_files: [../rules.yml, ../alerts.yml]
evaluation_interval: 1m

tests:
  - name: no leader
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x20'
      - series: 'up{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '1x20'
      - series: 'kvraft_role{job="kvraft-node", instance="n1", cluster="demo", node="1", role="leader"}'
        values: '1x5 0x15'
      - series: 'kvraft_role{job="kvraft-node", instance="n2", cluster="demo", node="2", role="leader"}'
        values: '0x20'
      - series: 'etcd_server_has_leader{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x5 0x15'
    alert_rule_test:
      - eval_time: 5m
        alertname: KvraftNoLeader
      - eval_time: 8m
        alertname: KvraftNoLeader
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo}
            exp_annotations:
              summary: Cluster demo has no leader.
              description: >-
                No node in cluster demo claims to be the leader. Writes and linearizable reads fail;
                stale reads still work.
              runbook: ops/runbooks/no-leader.md
      # When the cluster has no leader, the per-node alert does not fire.
      - eval_time: 20m
        alertname: KvraftMemberWithoutLeader
    promql_expr_test:
      - expr: cluster:kvraft_leaders:sum
        eval_time: 3m
        exp_samples:
          - labels: 'cluster:kvraft_leaders:sum{cluster="demo"}'
            value: 1

  - name: a new leader is elected within a minute
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x20'
      - series: 'kvraft_role{job="kvraft-node", instance="n1", cluster="demo", node="1", role="leader"}'
        values: '1x5 0x15'
      - series: 'kvraft_role{job="kvraft-node", instance="n2", cluster="demo", node="2", role="leader"}'
        values: '0x6 1x14'
    alert_rule_test:
      - eval_time: 6m
        alertname: KvraftNoLeader
      - eval_time: 7m
        alertname: KvraftNoLeader
      - eval_time: 8m
        alertname: KvraftNoLeader

  # Nothing marks the series as stale if the node dies while Prometheus is down.
  - name: the last values of a dead leader do not count
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x5 0x5'
      - series: 'kvraft_role{job="kvraft-node", instance="n1", cluster="demo", node="1", role="leader"}'
        values: '1x5'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x5'
    promql_expr_test:
      - expr: cluster:kvraft_leaders:sum + cluster:kvraft_voters_answering:sum
        eval_time: 7m
        exp_samples:
          - labels: '{cluster="demo"}'
            value: 0

  - name: no node responds
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x5 0x15'
      - series: 'kvraft_role{job="kvraft-node", instance="n1", cluster="demo", node="1", role="leader"}'
        values: '1x5 stale'
      - series: 'kvraft_voters{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x5 stale'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x5 stale'
    alert_rule_test:
      - eval_time: 8m
        alertname: KvraftNoLeader
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo}
            exp_annotations:
              summary: Cluster demo has no leader.
              description: >-
                No node in cluster demo claims to be the leader. Writes and linearizable reads fail;
                stale reads still work.
              runbook: ops/runbooks/no-leader.md
      - eval_time: 8m
        alertname: KvraftQuorumLost
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo}
            exp_annotations:
              summary: Cluster demo has lost its quorum.
              description: >-
                Too few voters in cluster demo are responding. The cluster cannot commit anything
                until a majority is back.
              runbook: ops/runbooks/quorum-loss.md

  - name: a voter under repair responds, but does not count
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x5'
      - series: 'kvraft_voters{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x5'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x5'
      - series: 'kvraft_log_repair_missing_entries{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x2 0x3'
    promql_expr_test:
      - expr: cluster:kvraft_quorum_present:bool
        eval_time: 2m
        exp_samples:
          - labels: 'cluster:kvraft_quorum_present:bool{cluster="demo"}'
            value: 0
      - expr: cluster:kvraft_quorum_present:bool
        eval_time: 5m
        exp_samples:
          - labels: 'cluster:kvraft_quorum_present:bool{cluster="demo"}'
            value: 1

  - name: one node is cut off from the leader
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x20'
      - series: 'kvraft_role{job="kvraft-node", instance="n1", cluster="demo", node="1", role="leader"}'
        values: '1x20'
      - series: 'etcd_server_has_leader{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x20'
      - series: 'etcd_server_has_leader{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '0x20'
    alert_rule_test:
      # A node may need a few minutes to repair its log.
      - eval_time: 4m
        alertname: KvraftMemberWithoutLeader
      - eval_time: 6m
        alertname: KvraftMemberWithoutLeader
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "3"}
            exp_annotations:
              summary: Node 3 of demo has no leader.
              description: >-
                Cluster demo has a leader, but node 3 is not hearing from it. Requests sent to this
                node fail.
              runbook: ops/runbooks/no-leader.md

  - name: one of three is missing, then two
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x40'
      - series: 'up{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '1x20 0x20'
      - series: 'up{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '1x5 0x35'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x40'
      - series: 'kvraft_working{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x40'
      - series: 'kvraft_serving{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x40'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '0x20 stale'
      - series: 'kvraft_working{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '1x20 stale'
      - series: 'kvraft_serving{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '1x20 stale'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '0x5 stale'
      - series: 'kvraft_working{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '1x5 stale'
      - series: 'kvraft_serving{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '1x5 stale'
      - series: 'kvraft_voters{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '3x40'
    alert_rule_test:
      - eval_time: 8m
        alertname: KvraftQuorumAtRisk
      - eval_time: 15m
        alertname: KvraftQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo}
            exp_annotations:
              summary: Cluster demo is one failure away from losing its quorum.
              description: >-
                Only 2 voters in cluster demo work, which is the minimum for a quorum. The others
                are down, cut off or cannot store entries.
              runbook: ops/runbooks/member-down.md
      # Two of three are a quorum.
      - eval_time: 15m
        alertname: KvraftQuorumLost
      # The quorum is now lost rather than at risk. For a moment, neither alert fires.
      - eval_time: 21m
        alertname: KvraftQuorumLost
      - eval_time: 30m
        alertname: KvraftQuorumAtRisk
      - eval_time: 30m
        alertname: KvraftQuorumLost
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo}
            exp_annotations:
              summary: Cluster demo has lost its quorum.
              description: >-
                Too few voters in cluster demo are responding. The cluster cannot commit anything
                until a majority is back.
              runbook: ops/runbooks/quorum-loss.md

  - name: a majority of five, a healthy cluster of two, and a missing learner
    interval: 1m
    input_series:
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n1", cluster="five", node="1"}'
        values: '0x20'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n2", cluster="five", node="2"}'
        values: '0x20'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n3", cluster="five", node="3"}'
        values: '0x20'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n4", cluster="five", node="4"}'
        values: '0x20'
      - series: 'kvraft_voters{job="kvraft-node", instance="n1", cluster="five", node="1"}'
        values: '5x20'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="m1", cluster="two", node="1"}'
        values: '0x20'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="m2", cluster="two", node="2"}'
        values: '0x20'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="m3", cluster="two", node="3"}'
        values: '1x5 stale'
      - series: 'kvraft_voters{job="kvraft-node", instance="m1", cluster="two", node="1"}'
        values: '2x20'
    alert_rule_test:
      - eval_time: 20m
        alertname: KvraftQuorumAtRisk
      - eval_time: 20m
        alertname: KvraftQuorumLost
    promql_expr_test:
      - expr: cluster:kvraft_voters_answering:sum
        eval_time: 20m
        exp_samples:
          - labels: 'cluster:kvraft_voters_answering:sum{cluster="five"}'
            value: 4
          - labels: 'cluster:kvraft_voters_answering:sum{cluster="two"}'
            value: 2
      - expr: cluster:kvraft_quorum_present:bool
        eval_time: 20m
        exp_samples:
          - labels: 'cluster:kvraft_quorum_present:bool{cluster="five"}'
            value: 1
          - labels: 'cluster:kvraft_quorum_present:bool{cluster="two"}'
            value: 1

  - name: two leaders in one term
    interval: 1m
    input_series:
      - series: 'kvraft_term{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '7x10'
      - series: 'kvraft_term{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '7x10'
      - series: 'kvraft_role{job="kvraft-node", instance="n1", cluster="demo", node="1", role="leader"}'
        values: '1x10'
      - series: 'kvraft_role{job="kvraft-node", instance="n2", cluster="demo", node="2", role="leader"}'
        values: '0x5 1x5'
    alert_rule_test:
      - eval_time: 5m
        alertname: KvraftTwoLeaders
      - eval_time: 6m
        alertname: KvraftTwoLeaders
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo, term: "7"}
            exp_annotations:
              summary: Cluster demo has two leaders in term 7.
              description: >-
                2 nodes in cluster demo claim to be the leader in term 7. Raft allows only one, so
                acknowledged writes may conflict.
              runbook: ops/runbooks/two-leaders.md

  # An old leader that wakes up, a node that was scraped at two addresses, and another cluster.
  - name: two leaders, but never in the same term
    interval: 1m
    input_series:
      - series: 'kvraft_term{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '7x10'
      - series: 'kvraft_role{job="kvraft-node", instance="n1", cluster="demo", node="1", role="leader"}'
        values: '1x10'
      - series: 'kvraft_term{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '8x10'
      - series: 'kvraft_role{job="kvraft-node", instance="n2", cluster="demo", node="2", role="leader"}'
        values: '1x10'
      - series: 'kvraft_term{job="kvraft-node", instance="n2-new", cluster="demo", node="2"}'
        values: '8x10'
      - series: 'kvraft_role{job="kvraft-node", instance="n2-new", cluster="demo", node="2", role="leader"}'
        values: '1x10'
      - series: 'kvraft_term{job="kvraft-node", instance="m1", cluster="other", node="1"}'
        values: '7x10'
      - series: 'kvraft_role{job="kvraft-node", instance="m1", cluster="other", node="1", role="leader"}'
        values: '1x10'
    alert_rule_test:
      - eval_time: 8m
        alertname: KvraftTwoLeaders

  - name: frequent and infrequent elections
    interval: 1m
    input_series:
      - series: 'kvraft_elections_started_total{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0+1x30'
      - series: 'kvraft_elections_started_total{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '0x30'
      # A rolling restart with repeated leadership transfers.
      - series: 'kvraft_elections_started_total{job="kvraft-node", instance="m1", cluster="calm", node="1"}'
        values: '0x10 1x5 2x15'
    alert_rule_test:
      - eval_time: 3m
        alertname: KvraftTooManyElections
      - eval_time: 20m
        alertname: KvraftTooManyElections
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo}
            exp_annotations:
              summary: Cluster demo is holding too many elections.
              description: >-
                Cluster demo recently started 10 elections. Each one leaves clients without a leader
                for a few hundred milliseconds.
              runbook: ops/runbooks/elections.md

  - name: a Byzantine cluster needs four of five voters, and no leader
    interval: 1m
    input_series:
      - series: 'kvraft_byzantine{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x20'
      - series: 'kvraft_voters{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '5x20'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x20'
      - series: 'kvraft_ready{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x20'
      - series: 'kvraft_byzantine{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '1x20'
      - series: 'kvraft_voters{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '5x20'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '0x20'
      - series: 'kvraft_ready{job="kvraft-node", instance="n2", cluster="demo", node="2"}'
        values: '1x20'
      - series: 'kvraft_byzantine{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '1x20'
      - series: 'kvraft_voters{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '5x20'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '0x20'
      - series: 'kvraft_ready{job="kvraft-node", instance="n3", cluster="demo", node="3"}'
        values: '1x20'
      - series: 'kvraft_byzantine{job="kvraft-node", instance="n4", cluster="demo", node="4"}'
        values: '1x8 stale'
      - series: 'kvraft_voters{job="kvraft-node", instance="n4", cluster="demo", node="4"}'
        values: '5x8 stale'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n4", cluster="demo", node="4"}'
        values: '0x8 stale'
      - series: 'kvraft_ready{job="kvraft-node", instance="n4", cluster="demo", node="4"}'
        values: '1x8 stale'
      - series: 'kvraft_byzantine{job="kvraft-node", instance="n5", cluster="demo", node="5"}'
        values: '1x2 stale'
      - series: 'kvraft_voters{job="kvraft-node", instance="n5", cluster="demo", node="5"}'
        values: '5x2 stale'
      - series: 'etcd_server_is_learner{job="kvraft-node", instance="n5", cluster="demo", node="5"}'
        values: '0x2 stale'
      - series: 'kvraft_ready{job="kvraft-node", instance="n5", cluster="demo", node="5"}'
        values: '1x2 stale'
    promql_expr_test:
      - expr: cluster:kvraft_leaders:sum
        eval_time: 5m
        exp_samples:
          - labels: 'cluster:kvraft_leaders:sum{cluster="demo"}'
            value: 1
      - expr: cluster:kvraft_quorum_present:bool
        eval_time: 5m
        exp_samples:
          - labels: 'cluster:kvraft_quorum_present:bool{cluster="demo"}'
            value: 1
      - expr: cluster:kvraft_quorum_present:bool
        eval_time: 15m
        exp_samples:
          - labels: 'cluster:kvraft_quorum_present:bool{cluster="demo"}'
            value: 0

  - name: hosts disagree for longer than a change of generation takes
    interval: 1m
    input_series:
      - series: 'kvraft_host_disagreements{job="kvraft-node", instance="n1", cluster="demo", node="1", kind="foreign"}'
        values: '0 2 0 1x5'
    alert_rule_test:
      - eval_time: 2m
        alertname: KvraftHostsDisagree
      - eval_time: 5m
        alertname: KvraftHostsDisagree
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo, kind: foreign}
            exp_annotations:
              summary: The hosts of cluster demo disagree on its history.
              description: A host reports foreign data. Acknowledged writes may be missing.
              runbook: ops/runbooks/hosts-disagree.md

  - name: a node stops serving, then recovers, and then leaves the targets
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x15 stale'
      - series: 'kvraft_voters{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x15 stale'
      - series: 'kvraft_working{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x15 stale'
      - series: 'kvraft_serving{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x4 0x4 1x5 stale'
    alert_rule_test:
      - eval_time: 4m
        alertname: KvraftNotReady
      - eval_time: 8m
        alertname: KvraftNotReady
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo}
            exp_annotations:
              summary: Clients cannot use cluster demo.
              description: >-
                Puts or gets fail in cluster demo. `kvctl cluster status` says why, and what to do.
              runbook: ops/runbooks/not-ready.md
      - eval_time: 12m
        alertname: KvraftNotReady
      - eval_time: 20m
        alertname: KvraftNotReady
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo}
            exp_annotations:
              summary: Clients cannot use cluster demo.
              description: >-
                Puts or gets fail in cluster demo. `kvctl cluster status` says why, and what to do.
              runbook: ops/runbooks/not-ready.md
      - eval_time: 50m
        alertname: KvraftNotReady

  - name: the supervisor's judgement counts, and its cluster may be taken down
    interval: 1m
    input_series:
      - series: 'up{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x10 stale'
      - series: 'kvraft_voters{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x10 stale'
      - series: 'kvraft_working{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x10 stale'
      - series: 'kvraft_serving{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '1x10 stale'
      - series: 'up{job="kvraft-supervisor", instance="s", cluster="demo"}'
        values: '1x10 stale'
      - series: 'kvraft_supervisor_cluster_health{job="kvraft-supervisor", instance="s", cluster="demo", health="not-ready"}'
        values: '0x4 1x5 stale'
    alert_rule_test:
      - eval_time: 4m
        alertname: KvraftNotReady
      - eval_time: 8m
        alertname: KvraftNotReady
        exp_alerts:
          - exp_labels: {severity: page, cluster: demo}
            exp_annotations:
              summary: Clients cannot use cluster demo.
              description: >-
                Puts or gets fail in cluster demo. `kvctl cluster status` says why, and what to do.
              runbook: ops/runbooks/not-ready.md
      - eval_time: 15m
        alertname: KvraftNotReady
