# On a version tag: waits for the full run, builds and checks the files of a release, and keeps them as the run's
# artifact. Nothing is published. deploy/release builds the same files on your machine.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/full.yml

  release:
    needs: tests
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # It installs Python, Node.js, Java, and the S3 server for the tarball's test.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # The package and the tarball are built by Debian's own compiler.
      - run: .ci/in-docker debian:13 .github/release-in-container "$GITHUB_REF_NAME" build/release-files
      - name: Keep the files
        uses: actions/upload-artifact@v7
        with:
          name: sierradb-${{ github.ref_name }}
          path: build/release-files
          if-no-files-found: error
          compression-level: 0
