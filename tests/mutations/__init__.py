"""Implements tests/mutations/run, which changes single lines of the product to see whether the tests notice."""
