name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: ${{ matrix.target }} (${{ matrix.modfile }})
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The targets install Debian's servers. Some tests create namespaces and mounts, and wait for orphans to be reaped.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init --shm-size 10g
    strategy:
      fail-fast: false
      matrix:
        # The targets of .ci/run. Jobs run in parallel, so there is also time for the full suites with current.mod.
        target: [test, check, test-stores, test-system, test-race]
        modfile: [go.mod]
        include:
          - {target: test-current, modfile: current.mod}
          - {target: test-stores, modfile: current.mod}
          - {target: test-system, modfile: current.mod}
    env:
      MODFILE: ${{ matrix.modfile }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the API gate and the compatibility tests need the released commits
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v5 # the DynamoDB emulator requires a newer version than Debian's
        with:
          node-version: 22
      - uses: actions/cache@v4
        with:
          path: |
            /go/pkg/mod
            ~/.cache
          key: ${{ matrix.target }}-${{ matrix.modfile }}-${{ hashFiles('**/*.sum') }}
      - name: Build the servers that Debian does not package
        if: contains(fromJSON('["test-stores", "test-system", "test-current"]'), matrix.target)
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
