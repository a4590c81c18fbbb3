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
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # It installs Node.js, Java, and the S3 server for the tarball's test.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/in-docker .github/release-in-container "$GITHUB_REF_NAME" build/release-files
      - name: Keep the files
        uses: actions/upload-artifact@v6
        with:
          name: sierradb-${{ github.ref_name }}
          path: build/release-files
          if-no-files-found: error
          compression-level: 0
