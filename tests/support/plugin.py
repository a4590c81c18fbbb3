"""What the suites add to pytest: short temporary paths and their removal, goals, and an end for tests that hang."""

import fcntl
import gc
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

import pytest

from .node import sanitized
from .timing import RUN_DEADLINE_S, Goal

TEST_S_MAX = int(RUN_DEADLINE_S)
REPORT_CHARS_MAX = 2000
OWN_FOLDER = pytest.StashKey[str]()
# These temporary paths belong to fixtures of the whole session.
LASTING = pytest.StashKey[set[Path]]()

# A failed assertion in these modules shows its values, as in a test file.
pytest.register_assert_rewrite("browser", "shared", "support.command_line", "support.growth")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config):
    """pytest's own folder has the user's name in it, and may be too long for a node's sockets."""
    config.stash[LASTING] = set()
    if config.option.basetemp is None:
        config.option.basetemp = config.stash[OWN_FOLDER] = tempfile.mkdtemp(prefix="sdb-")


def pytest_unconfigure(config):
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    if OWN_FOLDER in config.stash and not (reporter and reporter.stats.keys() & {"failed", "error"}):
        shutil.rmtree(config.stash[OWN_FOLDER], ignore_errors=True)


def temporary_paths(config):
    return set(Path(config.option.basetemp).glob("*"))


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef, request):
    if fixturedef.scope != "session":
        return (yield)
    before = temporary_paths(request.config)
    try:
        return (yield)
    finally:
        request.config.stash[LASTING] |= temporary_paths(request.config) - before


@pytest.fixture(scope="module", autouse=True)
def data_ends_with_its_file(request):
    """All tests together write over 50 GB. What a file with a failure wrote is kept."""
    before, failed = temporary_paths(request.config), request.session.testsfailed
    yield
    if request.session.testsfailed == failed:
        for path in temporary_paths(request.config) - before - request.config.stash[LASTING]:
            shutil.rmtree(path, ignore_errors=True)


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """What is collected lives until the end, so looking for garbage in it only takes time. Workers collect in turn, so
    that only the first one compiles the tests."""
    gc.disable()
    try:
        with open(__file__, "rb") as turn:
            if "PYTEST_XDIST_WORKER" in os.environ and not sys.dont_write_bytecode:
                fcntl.flock(turn, fcntl.LOCK_EX)
            return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    for item in items:
        if "goal" in item.fixturenames:
            item.add_marker("goals")
    if (left_out := [item for item in items if item.get_closest_marker("without_sanitizers")]) and sanitized():
        items[:] = [item for item in items if item not in left_out]
        config.hook.pytest_deselected(items=left_out)


def pytest_runtest_logreport(report):
    """pytest names failures only at its end, which a run that is killed never reaches."""
    if report.failed and "PYTEST_XDIST_WORKER" not in os.environ:
        print(f"\nfailure in {report.nodeid}:\n{report.longreprtext[-REPORT_CHARS_MAX:]}", flush=True)


def pytest_terminal_summary(terminalreporter):
    for report in (*terminalreporter.getreports("passed"), *terminalreporter.getreports("failed")):
        for name, text in report.user_properties:
            if name == "goal":
                terminalreporter.write_line(f"{text} ({report.nodeid})")


@pytest.fixture
def goal(request):
    """goal(what, seconds, seconds_max) reports a measured time beside its limit. The test fails only if the time
    exceeds the limit by the factor in SIERRADB_TEST_GOAL_FACTOR, and never if that is unset (timing.py)."""

    def note(what, seconds, seconds_max):
        measured = Goal(what, seconds, seconds_max)
        request.node.user_properties.append(("goal", str(measured)))
        assert not measured.fails, measured

    return note


@pytest.fixture(autouse=True)
def ends_in_time():
    """A test that waits for ever fails, and shows where; the others still run."""
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail(f"the test has not ended within {TEST_S_MAX} s"))
    signal.alarm(TEST_S_MAX)
    yield
    signal.alarm(0)
