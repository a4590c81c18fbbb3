"""tests/run itself: what runs at the same time, and what runs again."""

import shlex

import pytest
from runner import step as steps
from runner.lanes import Lanes
from runner.step import Kind, Load, Step


@pytest.fixture(autouse=True)
def logs(tmp_path, monkeypatch):
    monkeypatch.setattr(steps, "LOGS", str(tmp_path))


def twice(tmp_path, first, second):
    """A command that does one thing at first, and then another."""
    mark = tmp_path / "mark"
    return shlex.join(["sh", "-c", f"if [ -e {mark} ]; then {second}; else touch {mark}; {first}; fi"])


@pytest.mark.parametrize("kind, first, minutes", [
    (Kind.CASES, "echo 'FAILED a - TimeoutError: not within 120 s'; exit 1", 60),
    (Kind.CASES, "echo 'FAILED a - AssertionError: TIMEOUT outcome unknown'; exit 1", 60),
    (Kind.CASES, "echo 'subprocess.TimeoutExpired: runtest'; exit 1", 60),
    (Kind.CHECK, "echo 'Read timed out.'; exit 1", 60),
    pytest.param(Kind.CHECK, "exec sleep 1000", 0.2, marks=pytest.mark.slow)],
    ids=["test", "node", "script", "check", "hang"])
def test_what_met_a_deadline_runs_again(tmp_path, kind, first, minutes):
    late = Step("late", kind, twice(tmp_path, first, "echo PASSED a"), minutes=minutes)
    behind = Step("behind", Kind.CASES, "echo PASSED b", needs=("late",))
    Lanes([late, behind], 2).run()
    assert (late.failed, late.was_late, behind.passed) == (0, True, 1)


@pytest.mark.parametrize("first, second", [
    ("echo 'FAILED a - AssertionError'; exit 1", "echo PASSED a"),
    ("echo 'FAILED a - TimeoutError'; echo 'FAILED b - AssertionError'; exit 1", "echo PASSED a; echo PASSED b"),
    ("echo 'SUMMARY: AddressSanitizer'; echo 'FAILED a - TimeoutError'", "echo PASSED a"),
    ("echo 'FAILED a - TimeoutError'; exit 1", "echo 'FAILED a - TimeoutError'; exit 1")],
    ids=["wrong", "also wrong", "sanitizer", "late again"])
def test_any_other_failure_stays(tmp_path, first, second):
    wrong = Step("wrong", Kind.CASES, twice(tmp_path, first, second))
    behind = Step("behind", Kind.CASES, "echo PASSED b", needs=("wrong",))
    Lanes([wrong, behind], 2).run()
    assert wrong.failed and behind.problem.startswith("not run")


@pytest.mark.parametrize("cpus, running, fitting", [
    (2, [Load.PARALLEL], {Load.WAITING, Load.BACKGROUND}),
    (2, [Load.WORKERS, Load.WAITING, Load.BACKGROUND], set()),
    (2, [Load.PROCESSES, Load.BACKGROUND], {Load.PROCESSES, Load.WAITING}),
    (2, [], set(Load)),
    (2, [Load.BACKGROUND], set(Load) - {Load.ALONE}),
    (8, [Load.ALONE], set()),
    (1, [Load.PROCESSES], {Load.WAITING, Load.BACKGROUND}),
    (8, [Load.WORKERS, Load.BACKGROUND], set(Load) - {Load.PARALLEL, Load.ALONE})])
def test_no_more_runs_than_the_cpus_carry(cpus, running, fitting):
    lanes = Lanes([Step("", Kind.CHECK, "", load=load, state="running") for load in running], cpus)
    assert {load for load in Load if lanes.has_room(Step("", Kind.CHECK, "", load=load))} == fitting
