# The short run on each push and pull request, and all tests each night.
name: CI

on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the linters and the upgrade tests need the released commits
      # For --full: S3 servers, and the versions of Go and Node.js that Debian 12 lacks.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      # Debian as users have it. Tests make namespaces, mount small disks and build images, so the container is
      # privileged and has a Docker daemon of its own.
      - name: Tests
        env:
          MODE: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '--full' || '' }}
        run: >-
          docker run --rm --privileged --init --volume "$PWD:/sierradb" --volume /var/lib/docker --volume /dev:/dev
          --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro"
          --workdir /sierradb debian:12 .ci/in-container ${MODE:+"$MODE"}
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: build-logs
          path: build-logs
