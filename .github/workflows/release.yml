# On a version tag: builds and checks the files of a release, and keeps them as the run's artifact. Nothing is
# published. deploy/release does the same on your machine.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # It installs the S3 server for the tarball's test.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      # The checks make namespaces, boot systems and build images, so the container is privileged.
      - name: Build and check
        run: >-
          docker run --rm --privileged --init --volume "$PWD:/sierradb" --volume /var/lib/docker --volume /dev:/dev
          --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" --workdir /sierradb
          debian:12 .github/release-in-container "$GITHUB_REF_NAME" build/release-files
      - name: Keep the files
        uses: actions/upload-artifact@v4
        with:
          name: sierradb-${{ github.ref_name }}
          path: build/release-files
          if-no-files-found: error
          compression-level: 0
