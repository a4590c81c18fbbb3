"""Runs the `sierradb` command as people do: with lines as its input, in a time zone, in a working directory."""

import contextlib
import json
import os
import subprocess
import threading
from pathlib import Path

from .node import Node, build_dir
from .timing import DEADLINE_S

ENV = {"PATH": os.environ["PATH"], "TERM": "xterm", "TZ": "UTC"}
BINARY = os.path.join(build_dir(), "supervisor", "sierradb")
WITH_SIERRADB = {**ENV, "PATH": f"{os.path.dirname(BINARY)}:{ENV['PATH']}"}
REMOTE_ENV = {"PATH": os.environ["PATH"], "TZ": "UTC"}


def sierradb(node, *args, lines=(), env=None, cwd=None, here=True):
    """Returns the finished process, whatever its exit status. With `here`, the command gets the node's directory."""
    return subprocess.run([node.binary, *(["-d", node.dir] if here else []), *map(str, args)], cwd=cwd, text=True,
                          input="".join(json.dumps(line) + "\n" for line in lines), capture_output=True, check=False,
                          env=node.environment() | {"TZ": "UTC"} | (env or {}), timeout=DEADLINE_S)


def json_lines(node, *args):
    done = sierradb(node, *args, "--json")
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def export(node, *start):
    """Returns all events, in the form that `sierradb append` reads."""
    return json_lines(node, "tail", "--all", *(start or ("--from", "start")), "--no-follow")


def run(*argv, **options):
    return subprocess.run(argv, **{"capture_output": True, "text": True, "timeout": 60, "env": ENV, "check": False,
                                   **options})


def operate(node, *args, lines=(), check=True):
    """Runs `sierradb ARGS` on this node, with these lines as its input."""
    text = "".join(line if isinstance(line, str) else json.dumps(line) + "\n" for line in lines)
    done = run(BINARY, "-d", node.dir, *args, input=text)
    assert not check or done.returncode == 0, (args, done.stdout, done.stderr)
    return done


@contextlib.contextmanager
def following(node, *args):
    """Runs `sierradb ARGS` until the block ends, and yields a function that returns its next line."""
    with subprocess.Popen([BINARY, "-d", node.dir, *args], stdout=subprocess.PIPE, text=True, env=ENV) as process:
        guard = threading.Timer(30, process.kill)
        guard.start()
        try:
            yield process.stdout.readline
        finally:
            guard.cancel()
            process.kill()


def run_remote(folder: Path, *args: object, **options: object) -> subprocess.CompletedProcess:
    """Runs `sierradb ARGS` in a folder that has no node."""
    return subprocess.run([BINARY, *map(str, args)], check=False, **{
        "cwd": folder, "env": REMOTE_ENV, "capture_output": True, "text": True, "timeout": 60,
        "start_new_session": True, **options})  # without a terminal


def output_of(node: Node, *args: str) -> str:
    return node.cli("-d", node.dir, *args).stdout
