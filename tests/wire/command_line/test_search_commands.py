"""Tests `sierradb streams`, `events` and `find`, the --json of `run` and `config show`, and tables on narrow terminals.

docs/reference/command-line.md describes these commands. `streams` lists streams by name, or with --latest the 20 that
changed last. `events` counts events by type, and `find` searches payloads and metadata, newest first and ignoring case.
Times refer to the events' timestamps."""

import json
import time
from collections.abc import Callable

import pytest
from shared.terminal import Terminal
from support.node import Node

HOUR_MS = 3600_000
LONG = "customer-" + "0123456789" * 6


@pytest.fixture(scope="module")
def shop(start: Callable[..., Node]) -> Node:
    """A node on which order-0 to order-29 were placed an hour apart, from 29.5 hours to half an hour ago.

    Orders 9, 19 and 29 are for tea, and order-9 is paid now. The stream LONG has one event from 2023."""
    node, now = start(), int(time.time() * 1000)
    with node.client() as client:
        client.ok("EAPPEND", LONG, "Came\x1b[2J", "TIMESTAMP", 1700000000000, "PAYLOAD", b"\xff tea")
        for i in range(30):
            client.ok("EAPPEND", f"order-{i}", "Placed", "TIMESTAMP", now - (30 - i) * HOUR_MS + HOUR_MS // 2,
                      "PAYLOAD", json.dumps({"item": "Green Tea" if i % 10 == 9 else "milk", "price": i}))
        client.ok("EAPPEND", "order-9", "Paid", "PAYLOAD", '{"amount":12.50}', "METADATA", "for tea")
    return node


def lines(node: Node, *args: str) -> list[str]:
    return node.cli("-d", node.dir, *args).stdout.splitlines()


def objects(node: Node, *args: str) -> list[dict]:
    return [json.loads(line) for line in lines(node, *args, "--json")]


@pytest.mark.slow
def test_streams(shop: Node) -> None:
    table = [line.split() for line in lines(shop, "streams")]
    assert table[0] == ["CHANGED", "EVENTS", "STREAM"] and table[1][:1] + table[1][2:] == ["2023-11-14", "1", LONG]
    assert [row[2:] for row in table[2:]] == [["2" if i == 9 else "1", f"order-{i}"] for i in range(30)]
    assert [row["stream"] for row in objects(shop, "streams", "*-2?", "-n", "2")] == ["order-20", "order-21"]
    newest = objects(shop, "streams", "--latest")
    assert [row["stream"] for row in newest] == ["order-9", *(f"order-{i}" for i in range(29, 10, -1))]
    assert newest[0] == objects(shop, "streams", "order-9")[0] and newest[0]["last_name"] == "Paid"
    assert len(objects(shop, "streams", "order-*", "--latest", "-n", "500")) == 30
    assert "No stream has such a name" in shop.cli("-d", shop.dir, "streams", "order").stderr


def test_events(shop: Node) -> None:
    table = [line.split() for line in lines(shop, "events")]
    assert [(row[0], row[-1]) for row in table] == [
        ("EVENTS", "NAME"),
        ("30", "Placed"),
        ("1", "Came\\x1b[2J"),
        ("1", "Paid"),
    ]
    placed = objects(shop, "events")[0]
    assert placed["last_timestamp"] - placed["first_timestamp"] == 29 * HOUR_MS and 1800 < placed["bytes"] < 3600
    assert [(row["name"], row["events"]) for row in objects(shop, "events", "--since", "3h")] == [
        ("Placed", 3),
        ("Paid", 1),
    ]
    assert [row["events"] for row in objects(shop, "events", "--stream", "order-1*")] == [11]


@pytest.mark.slow
def test_find(shop: Node) -> None:
    def found(*args: str) -> list[str]:
        return [f"{row['stream']} {row['version']}" for row in objects(shop, "find", *args)]

    assert found("tea") == ["order-9 1", "order-29 0", "order-19 0", "order-9 0", f"{LONG} 0"]
    assert found("tea", "--since", "2h") == found("tea", "-n", "2") == ["order-9 1", "order-29 0"]
    assert found("tea", "--event", "Placed", "--until", "2h") == ["order-19 0", "order-9 0"]
    assert found("--since", "2023-11-14", "--until", "2023-11-14T23:00:00Z") == [f"{LONG} 0"]
    assert found("--stream", "order-9") == ["order-9 1", "order-9 0"]
    paid = lines(shop, "find", "12.50", "--json")
    assert paid == lines(shop, "tail", "order-9", "--from", "1", "--no-follow", "--json")
    assert lines(shop, "find", json.loads(paid[0])["id"], "--json") == paid
    assert lines(shop, "find", "amount")[0].endswith(' order-9 1 Paid {"amount":12.50}')
    nothing = shop.cli("-d", shop.dir, "find", "order-9", check=False)
    assert (nothing.returncode, nothing.stdout) == (1, "") and "find --stream order-9\n" in nothing.stderr


@pytest.mark.parametrize(
    "args, status, text",
    [
        (("find", "two", "words"), 2, "quote one with spaces"),
        (("find", ""), 2, "expected one string of 1 to 255 bytes"),
        *(
            (("find", "--since", wrong), 2, "--since: expected how long ago")
            for wrong in ("2", "2x", "h", "2026-02-30", "")
        ),
        (("find", "-n", "0"), 2, "-n: expected a number from 1 on"),
        (("find", "--stream", "x" * 300), 1, "MATCH pattern must be between"),
        (("streams", "a", "b"), 2, "expected one pattern"),
        (("streams", "--since", "1h"), 2, "--since means nothing here"),
        (("events", "Paid"), 2, "unexpected argument 'Paid'"),
    ],
)
def test_mistakes(shop: Node, args: tuple[str, ...], status: int, text: str) -> None:
    done = shop.cli("-d", shop.dir, *args, check=False)
    assert (done.returncode, done.stdout) == (status, "") and text in done.stderr


def test_json_of_other_commands(shop: Node) -> None:
    [reply] = lines(shop, "run", "--json", "ESCAN", LONG, "-", "+", "FIELDS", "2", "stream_version", "payload")
    assert json.loads(reply) == {"has_more": False, "events": [[0, {"hex": "ff20746561"}]]}
    assert lines(shop, "run", "--json", "ESVER", "none") == ["null"]
    assert "error" in json.loads(shop.cli("-d", shop.dir, "run", "--json", "ESVER", check=False).stdout)
    keys = {row["key"]: row for row in objects(shop, "config", "show")}
    assert keys["bucket.count"] == {"key": "bucket.count", "value": "4", "default": "4", "from": None}
    assert keys["dir"]["from"] == "--dir"


def on_terminal(node: Node, *args: str, columns: int = 80) -> str:
    terminal = Terminal(node, *args, columns=columns)
    assert terminal.wait() == 0, args
    printed = terminal.read()
    terminal.close()
    return printed


@pytest.mark.slow
def test_80_columns_lose_nothing(shop: Node) -> None:
    for args in ("streams", "order-*"), ("streams", "--latest"), ("events",), ("find", "milk", "--since", "9h"):
        printed = on_terminal(shop, *args).splitlines()
        assert printed == lines(shop, *args) and max(map(len, printed)) <= 80, args
    assert LONG in on_terminal(shop, "streams")
    titles = lines(shop, "status")[1].split()
    for columns in 80, 50:
        printed = on_terminal(shop, "status", columns=columns)
        assert all(title in printed for title in titles) and max(map(len, printed.splitlines())) <= columns
    for name in "streams", "events", "find":
        assert [
            line for line in on_terminal(shop, name, "--help").splitlines() if len(line) > 80 and "[--" not in line
        ] == []
