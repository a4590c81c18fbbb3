"""Tests that `sierradb tail` prints events in the global order, starts at --after or --since, and exports that order.

An event's position is its place in that order: the milliseconds at which it was stored * 10**6, plus a counter. Event N
has the payload N, and `shop` has 1500 of them. `start_old` starts a store of 0.2.0, whose events store no positions.

`operate` runs a command to its end, and `following` yields a function that reads a running one's next line. Killing
netd, the node's process for clients, breaks the connection. A store has 32 partitions, which are spread over buckets
with separate logs. The order is read through the key `$all`, by ESCAN and ESUB. Lines have their position only with
--after or --since."""

import json
import signal
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from shared.users import Users, digest
from support.command_line import following, operate
from support.node import Node, wait_for
from support.ordered import start_old
from support.resp import Client, as_dict

EXPORT = ("--all", "--from", "start")


def append(client: Client, numbers: range) -> list[int]:
    """Appends these events across all buckets, with timestamps that run backwards. Returns their positions."""
    replies = client.pipeline([("EAPPEND", f"{('cart', 'order')[i % 2]}-{i % 50}", ("Added", "Paid")[i % 3 == 0],
                                "PAYLOAD", i, "TIMESTAMP", 9_000_000 - i) for i in numbers])
    return [int(as_dict(reply)["position"]) for reply in replies]


def lines(node: Node, *args: str) -> list[dict[str, Any]]:
    done = operate(node, "tail", *args, "--no-follow", "--json")
    assert done.stderr == ""
    return [json.loads(line) for line in done.stdout.splitlines()]


def numbers(node: Node, *args: str) -> list[int]:
    return [int(line["payload"]) for line in lines(node, *args)]


@pytest.fixture(scope="module")
def shop(start: Callable[..., Node]) -> tuple[Node, list[int]]:
    node = start()
    with node.client() as client:
        return node, append(client, range(1500))


@pytest.mark.parametrize(("args", "wanted"), [
    (("--all",), range(1500)), (("cart-*",), range(0, 1500, 2)), (("--all", "--event", "Paid"), range(0, 1500, 3)),
    (("cart-*", "--event", "Paid"), range(0, 1500, 6))])
@pytest.mark.slow
def test_in_the_order_stored(shop: tuple[Node, list[int]], args: tuple[str, ...], wanted: range) -> None:
    node, _ = shop
    assert numbers(node, *args, "--from", "start") == list(wanted)
    for last in 1, 1200, 2000:
        assert numbers(node, *args, "-n", str(last)) == list(wanted[-last:])


@pytest.mark.slow
def test_after_a_position(shop: tuple[Node, list[int]]) -> None:
    node, positions = shop
    assert [line["position"] for line in lines(node, "--all", "--after", "0")] == list(map(str, positions))
    assert numbers(node, "--all", "--after", str(positions[1496])) == [1497, 1498, 1499]
    assert numbers(node, "order-49", "cart-48", "--after", str(positions[1448])) == [1449, 1498, 1499]
    assert numbers(node, "--all", "--after", str(positions[-1])) == []
    assert "position" not in lines(node, "--all", "-n", "1")[0]


def test_from_a_number_counts_in_each_partition(shop: tuple[Node, list[int]]) -> None:
    """`--from -2` prints each partition's last two events, and `--from 2` skips its first two."""
    node, _ = shop
    with node.client() as client:
        used = sum(client.ok("EPSEQ", partition) is not None for partition in range(32))
    assert len(numbers(node, "--all", "--from", "-2")) == 2 * used
    assert len(numbers(node, "--all", "--from", "2")) == 1500 - 2 * used


@pytest.mark.slow
def test_since_means_when_it_was_stored(start: Callable[..., Node]) -> None:
    node = start()
    with node.client() as client:
        assert lines(node, *EXPORT) == []
        ms = append(client, range(5))[-1] // 10**6 + 1
        wait_for("the next millisecond", lambda: time.time() * 1000 > ms + 1)
        append(client, range(5, 10))
    moment = f"{datetime.fromtimestamp(ms // 1000, UTC):%FT%T}.{ms % 1000:03}Z"
    assert numbers(node, "--all", "--since", moment) == [5, 6, 7, 8, 9]
    assert numbers(node, "--all", "--since", "1d") == numbers(node, "--all", "--since", "1971-01-01") == list(range(10))
    assert numbers(node, "--all", "--since", "9999-01-01") == []
    assert all("position" in line for line in lines(node, "--all", "--since", "1d"))


@pytest.mark.slow
@pytest.mark.parametrize(("selection", "step"), [("--all", 1), ("cart-*", 2)])
def test_it_resumes_after_a_lost_connection(start: Callable[..., Node], selection: str, step: int) -> None:
    node = start()
    with node.client() as client:
        append(client, range(100))
    with following(node, "tail", selection, "--from", "start") as line:
        found = [int(line().split()[-1]) for _ in range(100 // step)]
        for first in 100, 2100:
            with node.client() as client:
                append(client, range(first, first + 2000))
            node.wait_child_replaced("netd", node.kill_child("netd", signal.SIGKILL))
            node.wait_ready()
            found += [int(line().split()[-1]) for _ in range(2000 // step)]
    assert found == list(range(0, 4100, step))


@pytest.mark.slow
def test_an_import_keeps_the_order(start: Callable[..., Node]) -> None:
    """The test imports 100,000 lines, and then imports their export into a store with more buckets."""
    first, second = start(), start({"bucket.count": 8})
    operate(first, "append", lines=[{"stream": f"s-{i * 7919 % 1000}", "name": "E", "payload": str(i)}
                                    for i in range(100_000)])
    exported = lines(first, "--all", "--after", "0")
    assert [int(line["payload"]) for line in exported] == list(range(100_000))
    operate(second, "append", lines=exported)
    assert lines(second, *EXPORT) == [{key: line[key] for key in line if key != "position"} for line in exported]


@pytest.mark.slow
def test_an_upgraded_store(start: Callable[..., Node]) -> None:
    """The events that store no positions come first, and are all there under each ordered key."""
    node = start_old(start)
    exported = lines(node, *EXPORT)
    old, name = [line["id"] for line in exported], exported[0]["name"]
    with node.client() as client:
        ends = client.pipeline(("EPSEQ", number) for number in range(client.ok("HELLO", 3)[b"num_partitions"]))
    assert len(set(old)) == len(old) == sum(end + 1 for end in ends if end is not None)
    assert len(lines(node, "*", "-n", "3")) == 3
    assert [line["id"] for line in lines(node, "--all", "--after", "0")] == old
    assert lines(node, f"$et-{name}", "--from", "start") == [line for line in exported if line["name"] == name]
    assert [line["id"] for line in lines(node, "*", "--from", "start")] == old
    with node.client() as client:
        append(client, range(20))
    assert [line["id"] for line in lines(node, "--all", "-n", "25")[:5]] == old[-5:]
    assert numbers(node, "--all", "--since", "1d") == list(range(20))


@pytest.mark.slow
@pytest.mark.parametrize("rules", ["%R~$partition-* +@all", "~* +@all -escan", "~* +@all -esub"])
def test_users_who_may_not_read_the_order(start: Callable[..., Node], tmp_path: Path, rules: str) -> None:
    """Such users get the events partition by partition, each once, and can't use --after."""
    users = Users(start, tmp_path, f"user shop on {digest('secret')} {rules}\n")
    (tmp_path / "password").write_text("secret")
    (tmp_path / "password").chmod(0o600)
    login = "--connect", f"localhost:{users.node.port}", "--user", "shop", "--password-file", str(tmp_path / "password")
    with users.client() as client:
        append(client, range(20))
    for start_at in ("--from", "start"), ("-n", "30"):
        assert sorted(numbers(users.node, *login, "--all", *start_at)) == list(range(20))
    done = operate(users.node, "tail", *login, "--all", "--after", "0", check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert "NOPERM" in done.stderr


@pytest.mark.parametrize(("args", "text"), [
    (("--all", "--after", "1", "--since", "1d"), "--after and --since exclude each other"),
    (("--all", "--from", "start", "--after", "1"), "--from and --after exclude each other"),
    (("--all", "-n", "1", "--since", "1d"), "-n and --since exclude each other"),
    (("--all", "--after", "yesterday"), "--after: expected a position"), (("--all", "--after", "-1"), "got '-1'"),
    (("--all", "--after", str(2**63)), "--after: expected a position"),
    (("--all", "--since", "17"), "--since: expected how long ago"),
    (("{8b62c311-ce91-54c0-8d8d-1f88b4d14704}a", "--after", "0"), "names a partition key")])
def test_what_is_wrong_is_named(shop: tuple[Node, list[int]], args: tuple[str, ...], text: str) -> None:
    done = operate(shop[0], "tail", *args, check=False)
    assert (done.returncode, done.stdout) == (2, "")
    assert text in done.stderr
