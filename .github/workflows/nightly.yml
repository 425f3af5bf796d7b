name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of a run to repeat. By default the seed is fresh.

permissions:
  contents: read

jobs:
  soak:
    name: make ${{ matrix.target }}
    strategy:
      fail-fast: false
      matrix:
        target: [sim-soak, sim-check, soak, real-clock, fault, upgrades, race-all, fuzz, steady, bench-check]
    runs-on: ubuntu-latest
    timeout-minutes: 360
    # The tests mount file systems and make network namespaces, as root on Debian.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The live upgrades build the releases.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update -qq && apt-get install -y -qq iproute2 e2fsprogs haproxy
      # The users' model gets half an hour, so that the soak fits into a job's six hours.
      - run: make ${{ matrix.target }} DURATION=30m
        env:
          SEED: ${{ inputs.seed }}
      - name: Keep the logs of failed fleets, and the inputs that failed
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.target }}
          path: |
            /tmp/tierq-fleet-*/*.log*
            **/testdata/rapid
            **/testdata/fuzz
