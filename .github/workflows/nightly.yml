# Runs the steps of make nightly that have waited longest. The record is carried from run to run,
# so that every step gets its turn, and a seed that has failed is not forgotten.
name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency: nightly

jobs:
  steps:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --volume /tmp --shm-size=2g
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - uses: ./.github/actions/tools
      - uses: ./.github/actions/cache
      - uses: actions/cache/restore@v5
        with:
          path: .cache/nightly
          key: nightly-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: nightly-
      - run: make nightly BUDGET=300m
      - if: always()
        uses: actions/cache/save@v5
        with:
          path: .cache/nightly
          key: nightly-${{ github.run_id }}-${{ github.run_attempt }}
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: failures
          path: .cache/nightly/*.failed.log
          include-hidden-files: true

  # Vulnerabilities become known without a change here.
  vulnerabilities:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: make vuln
