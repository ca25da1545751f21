# Refusals of users, and the audit log.

rule_files: [../rules.yml, ../alerts.yml]
evaluation_interval: 1m

tests:
  - name: failed logins fire an alert, but expired tokens and a few denials do not
    interval: 1m
    input_series:
      - series: 'kvraft_auth_refusals_total{job="kvraft-node", instance="n1", cluster="demo", node="1", reason="login_failed"}'
        values: '0+120x20'
      - series: 'kvraft_auth_refusals_total{job="kvraft-node", instance="n1", cluster="demo", node="1", reason="invalid_token"}'
        values: '0+600x20'
      - series: 'kvraft_auth_refusals_total{job="kvraft-node", instance="n1", cluster="demo", node="1", reason="permission_denied"}'
        values: '0+10x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: KvraftAccessRefused
      - eval_time: 15m
        alertname: KvraftAccessRefused
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, reason: login_failed}
            exp_annotations:
              summary: Cluster demo keeps refusing users.
              description: 2 requests per second end with login_failed.
              runbook: ops/runbooks/access.md

  - name: a node loses audit records once
    interval: 1m
    input_series:
      - series: 'kvraft_audit_lost_records_total{job="kvraft-node", instance="n1", cluster="demo", node="1"}'
        values: '0x5 7x15'
    alert_rule_test:
      - eval_time: 5m
        alertname: KvraftAuditRecordsLost
      - eval_time: 7m
        alertname: KvraftAuditRecordsLost
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, node: "1"}
            exp_annotations:
              summary: The audit log of cluster demo is incomplete.
              description: Node 1 serves requests that it cannot record.
              runbook: ops/runbooks/access.md
      - eval_time: 15m
        alertname: KvraftAuditRecordsLost
