# All tests, each night and before a release: the jobs of tests/runner/jobs.py, each on a machine of its own.
name: All tests

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        job: [cluster, endurance, crash, wire, clients, threads, sanitizers, sanitizers2, libraries, adapter,
              simulation, models, mutations, units, analysis, platforms, containers]
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the linters and the upgrade tests need the released commits
          persist-credentials: false
      # For S3 servers, and the versions of Go and Node.js that Debian 12 lacks.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/in-docker .ci/in-container --job ${{ matrix.job }}
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: build-logs-${{ matrix.job }}
          path: build-logs
