# Alerts for kvraft.
#
# Severity `page` wakes someone up: clients fail, one more failure would end the quorum, or answers
# may be wrong. Severity `ticket` can wait until morning. The trouble of a single node is a ticket,
# because it pages through its effect on the quorum. Every alert has a runbook in ops/runbooks/.
#
# The annotations do not mention time windows, so they stay correct when the windows are shortened
# for a rehearsal.
#
# Counters reset when a process starts. Alerts on events that must never happen check the value or
# any increase. They have no `for`, because one occurrence is enough.
#
# Most expressions drop `instance` with a sum or maximum, so a node that restarts on another port
# keeps its identity and its alerts.

groups:
  - name: kvraft.quorum
    rules:
      # The symptom, whatever its cause. The other alerts that fire with it name the cause.
      - alert: KvraftNotReady
        expr: cluster:kvraft_serving:bool == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: Clients cannot use cluster {{ $labels.cluster }}.
          description: >-
            Puts or gets fail in cluster {{ $labels.cluster }}. `kvctl cluster status` says why, and
            what to do.
          runbook: ops/runbooks/not-ready.md

      - alert: KvraftNoLeader
        expr: cluster:kvraft_leaders:sum == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: Cluster {{ $labels.cluster }} has no leader.
          description: >-
            No node in cluster {{ $labels.cluster }} claims to be the leader. Writes and
            linearizable reads fail; stale reads still work.
          runbook: ops/runbooks/no-leader.md

      # The cluster has a leader, but this node is cut off or is repairing its log. If there is no
      # leader at all, only the alert above fires, instead of one alert per node.
      - alert: KvraftMemberWithoutLeader
        expr: |
          max by (cluster, node) (etcd_server_has_leader) == 0
            and on (cluster) cluster:kvraft_leaders:sum > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: Node {{ $labels.node }} of {{ $labels.cluster }} has no leader.
          description: >-
            Cluster {{ $labels.cluster }} has a leader, but node {{ $labels.node }} is not hearing
            from it. Requests sent to this node fail.
          runbook: ops/runbooks/no-leader.md

      - alert: KvraftQuorumLost
        expr: cluster:kvraft_quorum_present:bool == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: Cluster {{ $labels.cluster }} has lost its quorum.
          description: >-
            Too few voters in cluster {{ $labels.cluster }} are responding. The cluster cannot
            commit anything until a majority is back.
          runbook: ops/runbooks/quorum-loss.md

      # A bare quorum works, and some voters do not. A healthy cluster of two never has a spare
      # voter, so it does not trigger this alert.
      - alert: KvraftQuorumAtRisk
        expr: |
          cluster:kvraft_voters_working:sum == cluster:kvraft_quorum:max
            and cluster:kvraft_voters_working:sum < cluster:kvraft_voters:max
        for: 5m
        labels:
          severity: page
        annotations:
          summary: Cluster {{ $labels.cluster }} is one failure away from losing its quorum.
          description: >-
            Only {{ $value }} voters in cluster {{ $labels.cluster }} work, which is the minimum
            for a quorum. The others are down, cut off or cannot store entries.
          runbook: ops/runbooks/member-down.md

      # A term has at most one leader. Two nodes that claim the same term at different times are
      # also an error, so scrapes need not be simultaneous. The inner count is by node and term, so
      # a node scraped at two addresses counts once.
      - alert: KvraftTwoLeaders
        expr: |
          count by (cluster, term) (
            count_values by (cluster, node) ("term",
              kvraft_term and on (cluster, node, instance) kvraft_role{role="leader"} == 1)
          ) > 1
        labels:
          severity: page
        annotations:
          summary: Cluster {{ $labels.cluster }} has two leaders in term {{ $labels.term }}.
          description: >-
            {{ $value }} nodes in cluster {{ $labels.cluster }} claim to be the leader in term
            {{ $labels.term }}. Raft allows only one, so acknowledged writes may conflict.
          runbook: ops/runbooks/two-leaders.md

      - alert: KvraftHostsDisagree
        expr: max by (cluster, kind) (kvraft_host_disagreements) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: The hosts of cluster {{ $labels.cluster }} disagree on its history.
          description: A host reports {{ $labels.kind }} data. Acknowledged writes may be missing.
          runbook: ops/runbooks/hosts-disagree.md

      - alert: KvraftTooManyElections
        expr: cluster:kvraft_elections_started:increase10m > 5
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: Cluster {{ $labels.cluster }} is holding too many elections.
          description: >-
            Cluster {{ $labels.cluster }} recently started {{ $value | printf "%.0f" }} elections.
            Each one leaves clients without a leader for a few hundred milliseconds.
          runbook: ops/runbooks/elections.md

  - name: kvraft.members
    rules:
      # Either condition is enough: a hung node fails scrapes while the supervisor still reports it
      # as running (for two seconds), and a node whose supervisor is dead has no state. All states
      # except `running` count as down, because a node that alternates between `starting` and
      # `backing-off` is down throughout. Both conditions yield the same labels, so the alert does
      # not reset when one replaces the other. The third finds a member that has left the targets,
      # as a pod does that cannot be scheduled.
      - alert: KvraftMemberDown
        expr: |
          max by (cluster, node) (up{job="kvraft-node"}) == 0
            or max by (cluster, node) (kvraft_supervisor_node_state{state="running"}) == 0
            or 0 * cluster_node:kvraft_members:group
              unless on (cluster, node)
                label_replace(cluster_peer:kvraft_answering:group, "node", "$1", "peer", "(.+)")
              and on (cluster) count by (cluster) (cluster_node:kvraft_members:group)
                > count by (cluster) (up{job="kvraft-node"})
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: Node {{ $labels.node }} of {{ $labels.cluster }} is down.
          description: >-
            Node {{ $labels.node }} of cluster {{ $labels.cluster }} is not responding, has left
            the targets, or is not running according to the supervisor.
          runbook: ops/runbooks/member-down.md

      - alert: KvraftCrashLooping
        expr: max by (cluster, node) (kvraft_supervisor_node_state{state="crash-looping"}) == 1
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: The supervisor gave up on node {{ $labels.node }} of {{ $labels.cluster }}.
          description: >-
            Node {{ $labels.node }} of cluster {{ $labels.cluster }} crashed too often, or rejects
            its configuration or data. The supervisor will not restart it automatically.
          runbook: ops/runbooks/crash-looping.md

      # Catches crashes that are too infrequent for the supervisor to give up (five in 30 seconds).
      - alert: KvraftDiesOften
        expr: |
          sum by (cluster, node) (
            increase(kvraft_supervisor_restarts_total{reason="died"}[30m])
          ) > 2
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: Node {{ $labels.node }} of {{ $labels.cluster }} keeps crashing.
          description: >-
            Node {{ $labels.node }} of cluster {{ $labels.cluster }} recently crashed and was
            restarted {{ $value | printf "%.0f" }} times.
          runbook: ops/runbooks/crash-looping.md

      - alert: KvraftSupervisorDown
        expr: max by (cluster) (up{job="kvraft-supervisor"}) == 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: The supervisor of cluster {{ $labels.cluster }} is down.
          description: >-
            The supervisor of cluster {{ $labels.cluster }} is not responding. The nodes keep
            running, but will not be restarted if they crash.
          runbook: ops/runbooks/supervisor-down.md

  - name: kvraft.replication
    rules:
      # Only leaders measure lag; other nodes report 0. A node that is down also lags, but
      # KvraftMemberDown covers that, and a removed member stays in its peers' metrics until they
      # restart. The alert therefore considers only nodes that respond.
      - alert: KvraftLaggingFollower
        expr: |
          max by (cluster, peer) (kvraft_peer_lag_seconds) > 30
            and on (cluster, peer) cluster_peer:kvraft_answering:group
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: Node {{ $labels.peer }} of {{ $labels.cluster }} is not catching up.
          description: >-
            Node {{ $labels.peer }} of cluster {{ $labels.cluster }} is running, but has been behind
            the leader for {{ $value | humanizeDuration }}.
          runbook: ops/runbooks/lagging-follower.md

      # A follower that stays this far behind may soon need a snapshot.
      - alert: KvraftFollowerFarBehind
        expr: |
          max by (cluster, peer) (kvraft_peer_lag_entries) > 10000
            and on (cluster, peer) cluster_peer:kvraft_answering:group
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: Node {{ $labels.peer }} of {{ $labels.cluster }} is far behind.
          description: >-
            Node {{ $labels.peer }} of cluster {{ $labels.cluster }} is
            {{ $value | printf "%.0f" }} entries behind the leader. It may need a snapshot.
          runbook: ops/runbooks/lagging-follower.md

      # A node that is down triggers KvraftMemberDown instead of one alert per link.
      - alert: KvraftPeerDisconnected
        expr: |
          max by (cluster, node, peer) (kvraft_peer_connected) == 0
            and on (cluster, peer) cluster_peer:kvraft_answering:group
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: >-
            Node {{ $labels.node }} of {{ $labels.cluster }} cannot reach node {{ $labels.peer }}.
          description: >-
            Node {{ $labels.node }} of cluster {{ $labels.cluster }} cannot deliver messages to node
            {{ $labels.peer }}, although both are running.
          runbook: ops/runbooks/peer-disconnected.md

      - alert: KvraftMalformedPeer
        expr: |
          sum by (cluster, node) (increase(kvraft_peer_messages_rejected_total[10m]))
            + sum by (cluster, node) (increase(kvraft_peer_batches_refused_total[10m]))
            > 0
        labels:
          severity: ticket
        annotations:
          summary: Node {{ $labels.node }} of {{ $labels.cluster }} is receiving invalid messages.
          description: >-
            Node {{ $labels.node }} of cluster {{ $labels.cluster }} recently refused
            {{ $value | printf "%.0f" }} messages or batches. They were malformed, addressed to
            another node, or of a kind that no correct member sends.
          runbook: ops/runbooks/malformed-peer.md

  - name: kvraft.data
    rules:
      # Evidence is permanent, so this fires for as long as the cluster exists.
      - alert: KvraftLiarConvicted
        expr: max by (cluster, node) (kvraft_supervisor_node_convicted) == 1
        labels:
          severity: page
        annotations:
          summary: Node {{ $labels.node }} of {{ $labels.cluster }} has lied.
          description: >-
            Node {{ $labels.node }} of cluster {{ $labels.cluster }} has signed votes that
            contradict each other. It uses up one of the faults that the cluster tolerates.
          runbook: ops/runbooks/liar.md

      # The first metric counts damage since the process started, and resets only on a restart. The
      # second counts the entries that are still missing.
      - alert: KvraftCorruption
        expr: |
          max by (cluster, node) (kvraft_log_corrupt_records_total) > 0
            or max by (cluster, node) (kvraft_log_repair_missing_entries) > 0
        labels:
          severity: ticket
        annotations:
          summary: The log of node {{ $labels.node }} of {{ $labels.cluster }} was damaged.
          description: >-
            Node {{ $labels.node }} of cluster {{ $labels.cluster }} could not read {{ $value }} log
            entries at startup and had to request them from its peers. Its disk is unreliable.
          runbook: ops/runbooks/corruption.md

      # Like the first metric above, this one resets only on a restart.
      - alert: KvraftSnapshotDamaged
        expr: max by (cluster, node) (kvraft_snapshots_damaged_total) > 0
        labels:
          severity: ticket
        annotations:
          summary: A snapshot of node {{ $labels.node }} of {{ $labels.cluster }} was damaged.
          description: >-
            Node {{ $labels.node }} of cluster {{ $labels.cluster }} found a snapshot file damaged
            or missing, and has to replace it. Its disk is unreliable, or someone changes its files.
          runbook: ops/runbooks/corruption.md

      - alert: KvraftRepairStuck
        expr: max by (cluster, node) (kvraft_log_repair_missing_entries) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: Node {{ $labels.node }} of {{ $labels.cluster }} cannot repair its log.
          description: >-
            Node {{ $labels.node }} of cluster {{ $labels.cluster }} still needs copies of
            {{ $value }} damaged entries. It does not vote or serve requests until it has them.
          runbook: ops/runbooks/corruption.md

      - alert: KvraftReplicaDisagreement
        expr: sum by (cluster) (kvraft_state_disagreed) > 0
        labels:
          severity: page
        annotations:
          summary: The replicas of cluster {{ $labels.cluster }} differ.
          description: >-
            {{ $value }} nodes in cluster {{ $labels.cluster }} report that the replicas' states
            differ and that no majority agrees. They are refusing writes.
          runbook: ops/runbooks/disagreement.md

      # The window is half an hour so that the alert is still firing when someone looks. Series
      # start at 0, but violations found before a supervisor's first scrape do not show as an
      # increase.
      - alert: KvraftTrialViolation
        expr: |
          sum by (cluster, property) (increase(kvraft_verify_violations_total[30m])) > 0
        labels:
          severity: page
        annotations:
          summary: >-
            A trial of cluster {{ $labels.cluster }} found a violation of {{ $labels.property }}.
          description: >-
            Trials of cluster {{ $labels.cluster }} recently found {{ $value | printf "%.0f" }}
            violations of {{ $labels.property }}.
          runbook: ops/runbooks/violation.md

  - name: kvraft.disks
    rules:
      # Elections start after 150 to 300 ms, so a node with a disk this slow almost looks dead.
      - alert: KvraftSlowFsync
        expr: cluster_node:kvraft_log_fsync_duration_seconds:p99 > 0.1
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: The disk of node {{ $labels.node }} of {{ $labels.cluster }} is slow.
          description: >-
            The p99 fsync latency on node {{ $labels.node }} of cluster {{ $labels.cluster }} is
            {{ $value | humanizeDuration }}.
          runbook: ops/runbooks/slow-fsync.md

      - alert: KvraftDiskFull
        expr: max by (cluster, node) (kvraft_disk_full) == 1
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: The disk of node {{ $labels.node }} of {{ $labels.cluster }} is full.
          description: >-
            Node {{ $labels.node }} of cluster {{ $labels.cluster }} is refusing writes because its
            disk is full.
          runbook: ops/runbooks/disk-full.md

      - alert: KvraftQuotaNearlyUsed
        expr: cluster:kvraft_quota_used:ratio > 0.8
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: Cluster {{ $labels.cluster }} has nearly used up its quota.
          description: >-
            Cluster {{ $labels.cluster }} is using {{ $value | humanizePercentage }} of its quota.
            At 100% it raises an alarm and refuses writes.
          runbook: ops/runbooks/quota.md

      # The alarm outlasts its cause, so the share of the quota may be low again.
      - alert: KvraftQuotaExhausted
        expr: |
          max by (cluster) (
            kvraft_alarm_raised{alarm="nospace"} and on (cluster, instance) kvraft_ready == 1
          ) == 1
        for: 1m
        labels:
          severity: page
        annotations:
          summary: Cluster {{ $labels.cluster }} refuses puts because of its quota.
          description: >-
            Cluster {{ $labels.cluster }} has raised the alarm NOSPACE. It refuses puts until
            someone frees space and disarms the alarm.
          runbook: ops/runbooks/quota.md

      # A node retries every ten seconds. One failure may be bad luck, but three are not.
      - alert: KvraftSnapshotFailing
        expr: sum by (cluster, node) (increase(kvraft_snapshots_failed_total[10m])) > 2
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: Node {{ $labels.node }} of {{ $labels.cluster }} cannot take snapshots.
          description: >-
            {{ $value | printf "%.0f" }} snapshots recently failed on node {{ $labels.node }} of
            cluster {{ $labels.cluster }}. Its log will grow until one succeeds.
          runbook: ops/runbooks/snapshot-failing.md

  - name: kvraft.clients
    rules:
      - alert: KvraftSlowCommit
        expr: cluster:kvraft_commit_duration_seconds:p99 > 0.25
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: Writes to cluster {{ $labels.cluster }} are slow.
          description: >-
            The p99 write latency of cluster {{ $labels.cluster }}, from proposal to apply, is
            {{ $value | humanizeDuration }}.
          runbook: ops/runbooks/slow-commit.md

      - alert: KvraftRequestErrors
        expr: cluster:kvraft_client_request_errors:ratio_rate5m > 0.05
        for: 5m
        labels:
          severity: page
        annotations:
          summary: Requests to cluster {{ $labels.cluster }} are failing.
          description: >-
            {{ $value | humanizePercentage }} of the requests to cluster {{ $labels.cluster }} were
            refused or had an unknown outcome. Invalid and busy requests are not counted.
          runbook: ops/runbooks/request-errors.md

      # A healthy node responds within milliseconds, so 1,000 requests in flight would mean several
      # hundred thousand per second. They must be blocked. At 16,384, a node refuses new requests.
      - alert: KvraftManyRequestsPending
        expr: max by (cluster, node) (kvraft_requests_pending) > 1000
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: Requests are piling up on node {{ $labels.node }} of {{ $labels.cluster }}.
          description: >-
            Node {{ $labels.node }} of cluster {{ $labels.cluster }} has {{ $value }} requests in
            flight. At 16384 it refuses new requests.
          runbook: ops/runbooks/requests-pending.md

      - alert: KvraftFileDescriptors
        expr: |
          process_open_fds{job=~"kvraft-node|kvraft-supervisor"}
            / process_max_fds{job=~"kvraft-node|kvraft-supervisor"} > 0.8
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: A process in cluster {{ $labels.cluster }} is running out of file descriptors.
          description: >-
            {{ $labels.instance }} ({{ $labels.job }}) in cluster {{ $labels.cluster }} is using
            {{ $value | humanizePercentage }} of its file descriptor limit.
          runbook: ops/runbooks/file-descriptors.md

  - name: kvraft.certificates
    rules:
      # The supervisor renews a certificate of one year four months early. So this fires only if
      # renewal fails, for short-lived certificates, and for those that the user supplies.
      - alert: KvraftCertificateExpiring
        expr: |
          min by (cluster, job, node, certificate) (kvraft_tls_certificate_expiry_timestamp_seconds)
            - time() < 14 * 86400
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: A certificate in cluster {{ $labels.cluster }} expires within two weeks.
          description: >-
            The certificate{{ if eq $labels.certificate "ca" }} of the authority{{ end }} of
            {{ with $labels.node }}node {{ . }}{{ else }}the supervisor{{ end }} has
            {{ $value | humanizeDuration }} left.
          runbook: ops/runbooks/certificates.md

      - alert: KvraftCertificateFilesUnusable
        expr: max by (cluster, job, node) (kvraft_tls_files_unusable) == 1
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: Certificate files in cluster {{ $labels.cluster }} cannot be used.
          description: >-
            {{ with $labels.node }}Node {{ . }}{{ else }}The supervisor{{ end }} still uses their
            earlier contents, and may fail at its next start.
          runbook: ops/runbooks/certificates.md

  - name: kvraft.access
    rules:
      # Expired tokens and requests without a user are left out: clients cause both routinely,
      # just before they log in.
      - alert: KvraftAccessRefused
        expr: |
          sum by (cluster, reason) (
            rate(kvraft_auth_refusals_total{reason=~"login_failed|permission_denied|limit"}[5m])
          ) > 1
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: Cluster {{ $labels.cluster }} keeps refusing users.
          description: >-
            {{ $value | humanize }} requests per second end with {{ $labels.reason }}.
          runbook: ops/runbooks/access.md

      - alert: KvraftAuditRecordsLost
        expr: sum by (cluster, node) (increase(kvraft_audit_lost_records_total[5m])) > 0
        labels:
          severity: ticket
        annotations:
          summary: The audit log of cluster {{ $labels.cluster }} is incomplete.
          description: Node {{ $labels.node }} serves requests that it cannot record.
          runbook: ops/runbooks/access.md

  - name: kvraft.chaos
    rules:
      # Grouped by kind, so a fault with two kinds appears twice. Drills use the kind `hidden`.
      # Trials and scenarios rotate their faults, so none of theirs lasts half an hour.
      - alert: KvraftFaultLeftInForce
        expr: sum by (cluster, kind) (kvraft_chaos_faults) > 0
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: An injected fault is still active in cluster {{ $labels.cluster }}.
          description: >-
            Cluster {{ $labels.cluster }} still has active injected faults of kind
            {{ $labels.kind }} ({{ $value }} in total).
          runbook: ops/runbooks/fault-left-in-force.md
