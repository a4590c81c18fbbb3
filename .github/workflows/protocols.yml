# Model checking reads no product code, so it runs when the models change.
name: Protocols

on:
  push:
    paths: ["tests/model/**"]
  pull_request:
    paths: ["tests/model/**"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/jobs.yml
    with:
      jobs: >-
        ["protocols"]
