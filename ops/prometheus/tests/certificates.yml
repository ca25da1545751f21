# Certificates. The clock of these tests begins at Unix time 0.

rule_files: [../rules.yml, ../alerts.yml]
evaluation_interval: 1m

tests:
  - name: a certificate comes within two weeks of its end after ten minutes
    interval: 1m
    input_series:
      - series: 'kvraft_tls_certificate_expiry_timestamp_seconds{job="kvraft-node", instance="n1", cluster="demo", node="1", certificate="own"}'
        values: '1210200x30'
      - series: 'kvraft_tls_certificate_expiry_timestamp_seconds{job="kvraft-node", instance="n1", cluster="demo", node="1", certificate="ca"}'
        values: '315360000x30'
    alert_rule_test:
      - eval_time: 15m
        alertname: KvraftCertificateExpiring
      - eval_time: 20m
        alertname: KvraftCertificateExpiring
        exp_alerts:
          - exp_labels:
              {severity: ticket, cluster: demo, job: kvraft-node, node: "1", certificate: own}
            exp_annotations:
              summary: A certificate in cluster demo expires within two weeks.
              description: The certificate of node 1 has 13d 23h 50m 0s left.
              runbook: ops/runbooks/certificates.md

  - name: files are unusable for a moment while they are replaced, and later for good
    interval: 1m
    input_series:
      - series: 'kvraft_tls_files_unusable{job="kvraft-supervisor", instance="s", cluster="demo"}'
        values: '0 1 0x8 1x10'
    alert_rule_test:
      - eval_time: 7m
        alertname: KvraftCertificateFilesUnusable
      - eval_time: 18m
        alertname: KvraftCertificateFilesUnusable
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: demo, job: kvraft-supervisor}
            exp_annotations:
              summary: Certificate files in cluster demo cannot be used.
              description: >-
                The supervisor still uses their earlier contents, and may fail at its next start.
              runbook: ops/runbooks/certificates.md
