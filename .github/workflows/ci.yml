name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The checks install Debian's packages and create network namespaces.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init --shm-size 4g
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          # `make upgrade` builds an earlier commit.
          fetch-depth: 0
      - run: make ci
