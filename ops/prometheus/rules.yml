# Per-cluster recording rules for kvraft. The alerts need them; the dashboards do not.
#
# Node series have the labels job, instance, cluster and node. Supervisor series have job, instance
# and cluster. A node may restart on another port, so no rule keeps `instance`.
#
# If a node dies while Prometheus is down, queries find its last values for another five minutes.
# The rules that count nodes therefore leave out those whose last scrape has failed.

groups:
  - name: kvraft.quorum
    rules:
      # Number of nodes that claim to be the leader. Two leaders in different terms are harmless:
      # the old one has not learned of the new term yet. If no node can be scraped, there are no
      # series to sum, so the `or` clause supplies a 0.
      # A Byzantine cluster has no lasting leader, so it counts as led while any node is ready.
      - record: cluster:kvraft_leaders:sum
        expr: |
          max by (cluster) (kvraft_ready and kvraft_byzantine == 1 unless up == 0)
            or sum by (cluster) (kvraft_role{role="leader"} unless ignoring (role) up == 0)
            or 0 * count by (cluster) (up{job="kvraft-node"})

      # Voters in the newest configuration that any node has.
      - record: cluster:kvraft_voters:max
        expr: max by (cluster) (kvraft_voters)

      # Voters that a quorum needs: more than two thirds if nodes may lie, else more than half.
      - record: cluster:kvraft_quorum:max
        expr: |
          floor(cluster:kvraft_voters:max * 2 / 3) + 1 and on (cluster) kvraft_byzantine == 1
            or floor(cluster:kvraft_voters:max / 2) + 1

      # Voters that respond to scrapes, and are not under repair.
      - record: cluster:kvraft_voters_answering:sum
        expr: |
          sum by (cluster) (
            1 - etcd_server_is_learner unless up == 0 unless kvraft_log_repair_missing_entries > 0
          ) or 0 * count by (cluster) (up{job="kvraft-node"})

      # 1 if a quorum of the voters responds. If no node responds, the number of voters is
      # unknown, so the `or` clause supplies a 0.
      - record: cluster:kvraft_quorum_present:bool
        expr: |
          cluster:kvraft_voters_answering:sum >= bool cluster:kvraft_quorum:max
            or 0 * count by (cluster) (up{job="kvraft-node"})

      # Voters on which a quorum can count.
      - record: cluster:kvraft_voters_working:sum
        expr: |
          sum by (cluster) (
            kvraft_working unless etcd_server_is_learner == 1 unless up == 0
          ) or 0 * count by (cluster) (up{job="kvraft-node"})

      # 1 unless `kvctl cluster status` says "not ready". Without a supervisor, the nodes' own
      # results decide: one serves its clients, a quorum works, and none knows of blocked writes.
      # The last clause is for a cluster whose nodes have all left the targets. Only a supervisor
      # removes them on purpose.
      - record: cluster:kvraft_serving:bool
        expr: |
          1 - max by (cluster) (
            kvraft_supervisor_cluster_health{health="not-ready"} unless ignoring (health) up == 0
          )
          or group by (cluster) (kvraft_serving == 1 unless up == 0)
            and cluster:kvraft_voters_working:sum >= cluster:kvraft_quorum:max
            unless on (cluster) (kvraft_writes_blocked == 1 unless up == 0)
          or 0 * count by (cluster) (up{job="kvraft-node"})
          or 0 * count by (cluster) (last_over_time(up{job="kvraft-node"}[30m]))
            unless on (cluster) last_over_time(up{job="kvraft-supervisor"}[30m])

      # Members that a ready node lists, under the label `node`.
      - record: cluster_node:kvraft_members:group
        expr: |
          group by (cluster, node) (label_replace(
            kvraft_member_impaired and on (cluster, instance) (kvraft_ready == 1 unless up == 0),
            "node", "$1", "member", "(.+)"))

      # Nodes that respond, under the ID by which their peers know them. The label `node` may be a
      # host's name instead.
      - record: cluster_peer:kvraft_answering:group
        expr: |
          group by (cluster, peer) (
            label_replace(
              kvraft_member_info unless ignoring (member) up == 0, "peer", "$1", "member", "(.+)")
          )

      # Elections started, whether won or lost. Pre-votes are not counted.
      - record: cluster:kvraft_elections_started:increase10m
        expr: sum by (cluster) (increase(kvraft_elections_started_total[10m]))

  - name: kvraft.latency
    rules:
      # Write latency from proposal to apply. Only the leader measures it, so the sum over all nodes
      # stays continuous when the leader changes.
      - record: cluster:kvraft_commit_duration_seconds:p50
        expr: |
          histogram_quantile(0.5,
            sum by (cluster, le) (rate(kvraft_commit_duration_seconds_bucket[5m])))
      - record: cluster:kvraft_commit_duration_seconds:p99
        expr: |
          histogram_quantile(0.99,
            sum by (cluster, le) (rate(kvraft_commit_duration_seconds_bucket[5m])))

      # Also grouped by node: a cluster is as fast as the fastest majority of its disks, and a sum
      # over all nodes would hide the slow one.
      - record: cluster_node:kvraft_log_fsync_duration_seconds:p50
        expr: |
          histogram_quantile(0.5,
            sum by (cluster, node, le) (rate(kvraft_log_fsync_duration_seconds_bucket[5m])))
      - record: cluster_node:kvraft_log_fsync_duration_seconds:p99
        expr: |
          histogram_quantile(0.99,
            sum by (cluster, node, le) (rate(kvraft_log_fsync_duration_seconds_bucket[5m])))

      - record: cluster_kind:kvraft_client_request_duration_seconds:p99
        expr: |
          histogram_quantile(0.99,
            sum by (cluster, kind, le) (rate(kvraft_client_request_duration_seconds_bucket[5m])))

  - name: kvraft.requests
    rules:
      - record: cluster_kind_outcome:kvraft_client_requests:rate5m
        expr: sum by (cluster, kind, outcome) (rate(kvraft_client_requests_total[5m]))

      # Share of requests that failed. Invalid requests, and those refused as busy, count neither as
      # errors nor towards the total: one client can cause any number of them. An overload that
      # harms the others shows in the health. For the same reason, timeouts are no errors while
      # every node serves in time. Without requests the result is NaN, which exceeds no threshold.
      - record: cluster:kvraft_client_request_errors:ratio_rate5m
        expr: |
          sum by (cluster) (
            cluster_kind_outcome:kvraft_client_requests:rate5m{outcome!~"ok|invalid|busy"} unless (
              cluster_kind_outcome:kvraft_client_requests:rate5m{outcome=~"unknown|timed_out"}
                and on (cluster) min by (cluster) (min_over_time(kvraft_serving[5m])) == 1
            )
          ) / sum by (cluster) (
            cluster_kind_outcome:kvraft_client_requests:rate5m{outcome!~"invalid|busy"}
          )

  - name: kvraft.space
    rules:
      # Share of the quota in use. Nodes without a quota report a negative one and are excluded.
      # etcd counts its whole file, including the free pages.
      - record: cluster:kvraft_quota_used:ratio
        expr: |
          max by (cluster) (
            etcd_mvcc_db_total_size_in_bytes / (etcd_server_quota_backend_bytes > 0)
          )
