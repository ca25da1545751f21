name: Grafana

on:
  push:
    branches: [main]
    paths:
      - .github/workflows/grafana.yml
      - dashboards/*.json
      - ops/make/test/grafana.sh
      - src/cluster/supervisor/monitoring/**
      - src/cluster/supervisor/metrics.rs
      - tests/grafana_browser/**
  schedule:
    - cron: "47 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  grafana:
    # The job has no container, because Grafana's must share the loopback address with Prometheus.
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: make grafana
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: grafana-screenshots
          path: target/grafana
