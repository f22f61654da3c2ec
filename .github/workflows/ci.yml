name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # a release waits for this workflow

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # .ci/run needs Debian and root, and makes namespaces and mounts. With Docker's 64 MiB of /dev/shm,
    # the tests that keep their files in memory would wait for real fsyncs.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --volume /tmp --shm-size=2g
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades build the earlier releases
      - run: git config --global --add safe.directory "$PWD"
      - uses: ./.github/actions/tools
      - uses: ./.github/actions/cache
      - run: .ci/run

  vulnerabilities:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - name: govulncheck
        run: make vuln
