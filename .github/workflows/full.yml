# The tests that decide a release, with fixed seeds: each night, and before a release.
name: Full run

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/jobs.yml
    with:
      jobs: >-
        ["cluster", "crash", "libraries", "adapter", "simulation", "collisions", "wire", "clients", "units"]
