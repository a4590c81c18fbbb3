# The tests that explore, each night: new seeds, and all that is too slow for the full run.
name: Soak

on:
  schedule:
    - cron: "47 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/jobs.yml
    with:
      mode: --soak
      jobs: >-
        ["cluster", "crash", "libraries", "adapter", "simulation", "collisions", "endurance", "upgrades", "losses",
        "threads", "sanitizers", "sanitizers2", "plants", "models", "mutations", "fuzzers", "analysis", "platforms",
        "containers"]
