# What .ci/run leaves out: the stages of tests/release.sh.
name: Release checks

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
    inputs:
      stages:
        description: Stages of tests/release.sh; all if empty

permissions:
  contents: read

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # Some tests create namespaces and chroots, and orphaned servers need an init process.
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
      - name: Run the release checks
        env:
          STAGES: ${{ inputs.stages }}
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          ./pkgconfig/install-deps.sh --all --packages --portable --firefox
          make check-release
      - name: Keep the portable packages
        uses: actions/upload-artifact@v7
        with:
          name: portable-packages
          path: build/packages/portable/
          if-no-files-found: ${{ inputs.stages && 'ignore' || 'error' }}
