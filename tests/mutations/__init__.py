"""tests/mutations/run."""
