name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The targets install Debian's servers. Some tests create namespaces and mounts, and wait for orphans to be reaped.
    container: &container
      image: golang:1.26-bookworm
      options: --privileged --init --shm-size 10g
    steps:
      - &checkout
        uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility tests need the released commits
          persist-credentials: false
      - &trust
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - &node
        uses: actions/setup-node@v5 # the DynamoDB emulator requires a newer version than Debian's
        with:
          node-version: 22
      - uses: actions/cache@v4
        with:
          path: &caches |
            /go/pkg/mod
            ~/.cache
          key: gate-${{ hashFiles('**/*.sum') }}
      - run: .ci/run
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: gate
          path: bin/test
          if-no-files-found: ignore

  nightly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    name: ${{ matrix.target }} (${{ matrix.modfile }})
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: *container
    strategy:
      fail-fast: false
      matrix:
        # Jobs run in parallel, so there is also time for the full suites with current.mod.
        include:
          - {target: test-all, modfile: go.mod}
          - {target: test-stores, modfile: current.mod}
          - {target: test-system, modfile: current.mod}
    env:
      MODFILE: ${{ matrix.modfile }}
    steps:
      - *checkout
      - *trust
      - *node
      - uses: actions/cache@v4
        with:
          path: *caches
          key: ${{ matrix.target }}-${{ matrix.modfile }}-${{ hashFiles('**/*.sum') }}
      - name: Build the servers that Debian does not package
        run: make kubernetes oauth2-proxy
      - name: make ${{ matrix.target }}
        run: go -C tools run ./stages ${{ matrix.target }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: ${{ matrix.target }}-${{ matrix.modfile }}
          path: bin/test
          if-no-files-found: ignore

  cluster-test:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache-dependency-path: current.sum
      - run: make cluster-test
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: cluster-test
          path: bin/cluster-test
