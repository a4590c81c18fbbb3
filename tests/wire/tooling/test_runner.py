"""Tests the test runner tests/run: what runs at the same time, what is rerun, and what fails a run.

A `Step` is a command that prints PASSED and FAILED lines, and `Lanes` schedules steps by their dependencies and CPU
`Load`. A step whose only failures are timeouts is rerun once. A successful rerun passes the short run, but still fails
--full and --goals. A "goal" is a time limit in a test: the short run ignores it, --full allows five times as much, and
--goals enforces it. A "job" is the share of --full or --soak that one CI job runs.

A step of the kind CHECK, such as a build, can fail the run but isn't counted as a test. If a step has a `selection`,
its failed tests can be rerun singly, and otherwise the whole step is. `minutes` is its time limit."""

import json
import os
import re
import select
import shlex
import signal
import sys
import threading
from pathlib import Path

import pytest
from runner import jobs, main, results
from runner import step as steps
from runner.lanes import Lanes
from runner.step import Kind, Load, Step
from runner.steps import goals, libraries, short
from support import pidfd
from support.node import wait_for
from support.timing import DEADLINE_S, GOAL_FACTOR


@pytest.fixture(autouse=True)
def logs(tmp_path, monkeypatch):
    for module in steps, results, main:
        monkeypatch.setattr(module, "LOGS", str(tmp_path))


@pytest.fixture
def run(monkeypatch, capsys):
    """Returns run(options, *steps), which runs tests/run with only these steps, and returns its exit code and lines."""
    monkeypatch.delenv(GOAL_FACTOR, raising=False)
    monkeypatch.setattr(signal, "signal", lambda *_: None)

    def with_steps(options, *every):
        for module, mode in (main.steps, "short"), (jobs, "every"), (main.steps, "goals"):
            monkeypatch.setattr(module, mode, lambda *_: list(every))
        monkeypatch.setattr(sys, "argv", ["tests/run", *options])
        return main.main(), capsys.readouterr().out.splitlines()

    return with_steps


def twice(tmp_path, first, second):
    """Returns a command that runs `first` the first time, and `second` afterwards."""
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
    assert (late.failed, len(late.reruns), behind.passed) == (0, 1, 1)


@pytest.mark.parametrize("options, code, closing", [
    ([], 0, "3 passed, 0 failed"), (["--full"], 1, "1 passed, 2 failed"), (["--goals"], 1, "1 passed, 2 failed")])
@pytest.mark.parametrize("selection", [None, []], ids=["whole step", "single tests"])
def test_reruns_are_counted_and_fail_all_but_the_short_run(tmp_path, run, options, code, closing, selection):
    first = "echo 'FAILED a - TimeoutError'; echo 'FAILED b - partition unavailable'; echo PASSED c; exit 1"
    second = "echo PASSED a; echo PASSED b" + ("; echo PASSED c" if selection is None else "")
    exit_code, lines = run(options, Step("late", Kind.CASES, twice(tmp_path, first, second), selection=selection))
    assert (exit_code, lines[-2:]) == (code, [closing, f"{closing}, 2 rerun after a timeout"])
    assert "rerun: late: b: partition unavailable" in lines


@pytest.mark.parametrize("kind", [Kind.CHECK, Kind.CASES])
def test_a_step_that_hung_outside_its_tests_fails_the_full_run(tmp_path, run, kind):
    code, lines = run(["--full"], Step("late", kind, twice(tmp_path, "echo timed out; exit 1", "echo PASSED a")))
    assert code == 1 and lines[-1].endswith(" passed, 1 failed, 1 rerun after a timeout")


def test_without_reruns_the_plain_line_is_the_last(run):
    code, lines = run(["--full"], Step("good", Kind.CASES, "echo PASSED a"))
    assert (code, lines[-1]) == (0, "1 passed, 0 failed")


@pytest.mark.parametrize("options, own_factor, failing", [
    ([], None, []), (["--full"], None, ["5.1"]), (["--full"], 1, ["4.9", "5.1"]), (["--goals"], None, ["4.9", "5.1"])])
def test_which_times_fail_a_goal_of_one_second(run, options, own_factor, failing):
    script = """
from tests.support.report import Result
result = Result()
for seconds in 0.9, 4.9, 5.1:
    result.case(seconds, result.goal, "a failover", seconds, 1)
result.finish()"""
    step = Step("timed", Kind.CASES, shlex.join([sys.executable, "-c", script]), goal_factor=own_factor)
    code, _ = run(options, step)
    assert (code, [test.name for test in step.tests if test.outcome == "failed"]) == (bool(failing), failing)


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


@pytest.mark.parametrize("hangs", [False, pytest.param(True, marks=pytest.mark.slow)], ids=["interrupted", "hung"])
def test_a_step_that_is_ended_leaves_no_node_behind(tmp_path, hangs):
    script = """
import pathlib, signal, subprocess, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
node = subprocess.Popen(["sleep", "300"], start_new_session=True)
pathlib.Path(sys.argv[1]).symlink_to(str(node.pid))
signal.sigwait([signal.SIGINT])
print("PASSED its cleanup")"""
    pid = tmp_path / "pid"
    step = Step("ended", Kind.CASES, shlex.join([sys.executable, "-c", script, str(pid)]), minutes=0.2 if hangs else 60)
    lanes = Lanes([step], 2)
    worker = threading.Thread(target=lanes.work, args=[step])
    worker.start()
    wait_for("the step has started its node", pid.is_symlink)
    with open(pidfd.of(int(os.readlink(pid))), "rb") as node:
        if not hangs:
            lanes.stop()
        worker.join()
        assert select.select([node], [], [], DEADLINE_S)[0]
    assert step.passed == (not hangs)


@pytest.mark.parametrize("cpus, running, fitting", [
    (2, [Load.PARALLEL], {Load.WAITING, Load.BACKGROUND}),
    (2, [Load.WORKERS, Load.WAITING, Load.BACKGROUND], set()),
    (2, [Load.PROCESSES, Load.BACKGROUND], {Load.PROCESSES, Load.WAITING, Load.WORKERS}),
    (2, [], set(Load)),
    (2, [Load.BACKGROUND], set(Load) - {Load.ALONE}),
    (8, [Load.ALONE], set()),
    (2, [Load.WORKERS], {Load.WAITING, Load.BACKGROUND}),
    (1, [Load.PROCESSES], {Load.WAITING, Load.BACKGROUND, Load.WORKERS}),
    (8, [Load.WORKERS, Load.BACKGROUND], set(Load) - {Load.PARALLEL, Load.ALONE})])
def test_no_more_runs_than_the_cpus_carry(cpus, running, fitting):
    """WAITING counts as half a CPU, PROCESSES as one, WORKERS as two, and PARALLEL as all. A step fits if the sum stays
    within the CPUs plus a half. BACKGROUND steps take the free CPUs, and one may run even if none is free. Nothing runs
    beside ALONE. WORKERS waits only for large steps, since small ones would starve it."""
    lanes = Lanes([Step("", Kind.CHECK, "", load=load, state="running") for load in running], cpus)
    assert {load for load in Load if lanes.has_room(Step("", Kind.CHECK, "", load=load))} == fitting


def test_a_step_keeps_the_modules_that_python_has_compiled(tmp_path, run, monkeypatch):
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.delenv("PYTHONPYCACHEPREFIX", raising=False)
    (tmp_path / "imported.py").write_text("print('PASSED a')\n")
    assert run([], Step("imports", Kind.CASES, shlex.join([sys.executable, "-c", "import imported"])))[0] == 0
    assert list(tmp_path.glob("__pycache__/imported.*.pyc"))


def test_a_job_runs_its_steps_and_what_they_need(run):
    every = [Step(name, Kind.CASES, "echo PASSED a", needs=needs, job=job) for name, needs, job in [
        ("build-needed", (), ""), ("build-other", (), ""), ("mine", ("build-needed",), "crash"),
        ("other", ("build-other",), "wire")]]
    assert run(["--job", "crash"], *every)[0] == 0
    assert [step.name for step in every if step.passed] == ["build-needed", "mine"]
    assert every[2].goal_factor == main.HANG_FACTOR
    with pytest.raises(SystemExit, match="the job crash has no step other"):
        run(["--job", "crash", "--only", "other"], *every)


@pytest.mark.parametrize("mode", [short, libraries, goals, jobs.every])
def test_steps_name_only_files_and_steps_that_exist(mode):
    """Most steps run only at night, so this is the first to notice a file that has moved. No shell runs a step's
    command, so a pattern is no file either. Two steps of one name would share their log."""
    every = mode()
    names = [step.name for step in every]
    words = {word for step in every for word in shlex.split(step.command)}
    assert [word for word in words if word.startswith("tests/") and not Path(steps.ROOT, word).exists()] == []
    assert {need for step in every for need in step.needs} <= set(names)
    assert len(names) == len(set(names))


@pytest.fixture
def listed(monkeypatch, capsys):
    """Returns listed(*options), which maps the steps that tests/run would run to their commands."""

    def with_options(*options):
        monkeypatch.setattr(sys, "argv", ["tests/run", "--list", *options])
        assert main.main() == 0
        return dict(line.split(None, 1) for line in capsys.readouterr().out.splitlines())

    return with_options


def test_no_step_is_left_out_of_both_long_runs_but_model_checking(listed):
    left_out = {step.name for step in jobs.every()} - {*listed("--full"), *listed("--soak")}
    assert left_out == {step.name for step in jobs.protocols()}


def test_the_full_run_repeats_its_seeds_and_the_soak_draws_new_ones(listed):
    full, soak = listed("--full"), listed("--soak")
    assert full == listed("--full") and "build-sanitizers" not in full
    assert listed("--job", "cluster")["cluster-1"] == full["cluster-1"]
    assert all(soak[name] != full[name] for name in ("cluster-1", "crash-kills", "upgrade", "sim", "sim-nodes"))
    assert listed("--job", "endurance")["promises-node"] != listed("--job", "endurance")["promises-node"]


@pytest.mark.parametrize("path, checks_models", [("tests/model/bucket.pml", True), ("common/buf.c", False)])
def test_models_are_checked_when_they_change(listed, monkeypatch, path, checks_models):
    monkeypatch.setattr(main.changes, "changed_since", lambda _: [path])
    assert ("model-large" in listed("--full", "--changed")) == checks_models


def test_a_step_of_the_soak_runs_with_full_only_by_its_own_name(listed):
    assert "sim-plants" in listed("--full", "--only", "sim-plants")
    assert "sim-plants" not in listed("--full", "--only", "sim")


def test_the_workflows_run_every_job_and_a_release_waits_for_the_full_run():
    def workflow(name):
        return Path(steps.ROOT, ".github/workflows", f"{name}.yml").read_text()

    for name, expected in ("full", jobs.FULL), ("soak", jobs.SOAK), ("protocols", ["protocols"]):
        assert json.loads(re.search(r"jobs: >-\s+(\[[^]]*])", workflow(name))[1]) == expected
    assert "mode: --soak\n" in workflow("soak") and "tests/model/**" in workflow("protocols")
    release = workflow("release")
    assert "  tests:\n    uses: ./.github/workflows/full.yml\n" in release and "    needs: tests\n" in release
