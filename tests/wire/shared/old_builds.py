"""Finds the programs of a released version, for tests of its nodes and its data."""

import sys

import pytest
from support.node import ROOT


def old_build(version: str) -> str:
    """Returns the release's build folder, or skips the test if it can't be built here."""
    sys.path.insert(0, f"{ROOT}/tests/upgrade")
    import released  # noqa: PLC0415 (It is found only by that path.)

    release = released.BY_VERSION[version]
    if why := release.why_not():
        pytest.skip(why)
    return release.build()
