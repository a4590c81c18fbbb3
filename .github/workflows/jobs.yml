# Runs jobs of tests/runner/jobs.py for the other workflows, each on a machine of its own.
name: Jobs

on:
  workflow_call:
    inputs:
      mode:
        description: --full or --soak
        type: string
        default: --full
      jobs:
        description: their names, as a JSON array
        type: string
        required: true

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(inputs.jobs) }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the linters and the upgrade tests need the released commits
          persist-credentials: false
      # For S3 servers, and the versions of Python, Go, Node.js and Java that Debian 13 lacks.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/in-docker gcc:16-trixie .ci/in-container ${{ inputs.mode }} --job ${{ matrix.job }}
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: build-logs-${{ matrix.job }}
          path: build-logs
