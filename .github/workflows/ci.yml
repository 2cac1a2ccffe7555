name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        stages: # all those of .ci/run
          - check check-realtime check-compat check-llhttp
          - style builds lint check-san check-jitter check-chaos
          - check-all
    # The instruction counts of `make bench-check` are those of Debian 12's C library. Some tests create namespaces and
    # chroots, and orphaned servers need an init process.
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - name: Install git and make
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the compatibility tests build earlier releases
          persist-credentials: false
      - uses: ./.github/actions/toolchain
      - name: Run the tests
        env:
          STAGES: ${{ matrix.stages }}
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          .ci/run

  macos:
    runs-on: macos-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install GNU make 4
        run: brew install make
      - name: Build and run the demo
        run: gmake deps demo
      - name: Build everything
        run: gmake
