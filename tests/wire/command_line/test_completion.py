"""Tests that the completions for bash and zsh treat stream names, which any client may choose, as plain text.

The tests type the beginning of a name, Tab and Enter into a real shell. The command must get exactly that name.
`shell.enter` returns the output, which shows each of the command's arguments as `<argument>`."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from support import resp
from support.command_line import WITH_SIERRADB
from support.node import Node
from support.shell import Shell

# Pairs of (what is typed, the stream's name). Most of the names have characters that a shell would interpret.
NAMES = [("t-\\$\\(", "t-$(touch made)"), ("t-\\`", "t-`touch made`"), ("t-\\$H", "t-$HOME"), ("t-17\\ ", "t-17 b"),
         ("t-i", "t-it's"), ('t-\\"', 't-"q"'), ("t-a\\;", "t-a;touch made"), ("t-\\*", "t-*"), ("t-\\[", "t-[a]"),
         ("t-a\\\\", "t-a\\b"), ("t-\\(", "t-(a)"), ("t-Z", "t-Zürich"), ("t-e", "t-e\x1b[2Jx"), ("t-a=", "t-a=b@c"),
         ("t-orders:", "t-orders:17"), ("t-\\>", "t->made"), ("'t-17 ", "t-17 b"), ('"t-17', "t-17 b")]

# These lines make SECONDS an ordinary variable, which stays 0.
STOP_CLOCK = {"bash": "unset SECONDS; SECONDS=0",
              "zsh": 'functions[_sierradb_names]="local -h SECONDS=0; $functions[_sierradb_names]"'}


@pytest.fixture(params=["bash", "zsh"])
def shell(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Shell]:
    """The completions give up on a slow node. A fake `timeout` and a stopped clock make them wait, so that a busy
    machine fails no test."""
    tools = tmp_path / "tools"
    tools.mkdir()
    (tools / "timeout").write_text('#!/bin/sh\nshift\nexec "$@"\n')
    (tools / "timeout").chmod(0o755)
    one = Shell(request.param, tmp_path, {**WITH_SIERRADB, "PATH": f"{tools}:{WITH_SIERRADB['PATH']}"})
    one.enter(STOP_CLOCK[request.param])
    yield one
    one.close()


@pytest.mark.slow
def test_names_are_offered_as_text(start: Callable[..., Node], shell: Shell, tmp_path: Path) -> None:
    """The shell runs nothing from a name, and passes each name as one argument."""
    node = start({"bucket.count": 2})
    with node.client() as client:
        for _, name in NAMES:
            client.ok("XADD", name, "*", "event_name", "Placed")
    for typed, name in NAMES:
        printed = shell.enter(f"sierradb -d {node.dir} tail {typed}\t")
        assert f"<tail>\r\n<{name}>\r\n" in printed, (typed, printed)
    assert not (tmp_path / "made").exists()
    node.stop()


@pytest.mark.slow
def test_one_name_among_thousands_is_found(start: Callable[..., Node], shell: Shell) -> None:
    """There are more streams than one page of SCAN returns."""
    node = start({"bucket.count": 2})
    with node.client() as client:
        for number in range(25000):
            client.send("XADD", f"cart-{number:05}-x", "*", "event_name", "Opened")
        assert not [reply for reply in (client.reply() for _ in range(25000)) if isinstance(reply, resp.Error)]
    for typed in ("cart-00007", "cart-12345", "cart-24999"):
        assert f"<{typed}-x>\r\n" in shell.enter(f"sierradb -d {node.dir} tail {typed}\t")
    node.stop()
