# The short run, on each push and pull request.
name: CI

on:
  push:
  pull_request:

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the linters and the upgrade tests need the released commits
          persist-credentials: false
      # For the versions of Python, Node.js and Java that Debian 13 lacks.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/in-docker gcc:16-trixie .ci/in-container
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: build-logs
          path: build-logs
