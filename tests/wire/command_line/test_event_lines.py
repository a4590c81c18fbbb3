"""Tests the lines that `sierradb tail` prints and `sierradb append` reads, for any client's events and any input.

An XADD without `event_name` has "fields of its own": it is stored with the event type `$entry`, and a line shows its
field-value pairs. `operate` runs a command on the node, with `lines` as JSON on its standard input. `name` is an unused
stream. A line of text has the time, stream, version, event type and payload. `in_terminal` runs a program on a
terminal, and returns its output and exit code. netd is the node's process for clients."""

import json
import os
import signal
import threading
import time
import uuid
from collections.abc import Callable
from pathlib import Path

import pytest
from shared.streams import all_events
from shared.terminal import in_terminal
from support import resp
from support.command_line import BINARY, operate, run
from support.node import Node, freeze, wait_for

FIELDS = [b"type", b"OrderPlaced", b"note", "Grüner Tee".encode(), b"city", "Zürich".encode(),
          b"none", b"", b"icon", b"\xff\x00", b"order", b"\x1b[2J"]


def stored(client: resp.Client, stream: str) -> list[tuple[bytes, bytes]]:
    _, events = resp.scan(client.ok("ESCAN", stream, "-", "+"))
    return [(event["event_name"], event["payload"]) for event in events]


def test_fields_of_their_own_are_shown(node: Node, client: resp.Client, name: str) -> None:
    """An XADD as Redis's users write it is shown as text, as JSON and on a terminal."""
    client.ok("XADD", name, "*", *FIELDS)
    client.ok("XADD", name, "*", "tag", "a", "tag", "b")
    show = ("tail", name, "--from", "start", "--no-follow")
    first, second = operate(node, *show).stdout.splitlines()
    assert first.endswith(f' {name} 0 type OrderPlaced note "Grüner Tee" city Zürich none "" icon \\xff\\x00 '
                          "order \\x1b[2J")
    assert second.endswith(f" {name} 1 tag a tag b")
    one, two = (json.loads(line) for line in operate(node, *show, "--json").stdout.splitlines())
    assert one["fields"] == {"type": "OrderPlaced", "note": "Grüner Tee", "city": "Zürich", "none": "",
                             "icon": {"hex": "ff00"}, "order": "\x1b[2J"}
    assert two["fields"] == ["tag", "a", "tag", "b"] and two["name"] == "$entry" and "payload" not in two
    plain, _ = in_terminal([BINARY, "-d", node.dir, *show], {"NO_COLOR": "1"})
    assert "\x1b" not in plain and "order \\x1b[2J" in plain


def test_tail_begins_with_the_last_events(node: Node, client: resp.Client, name: str) -> None:
    """`--from -N` starts N events before each stream's end, and `--from N` at its version N."""
    for number in range(5):
        client.ok("EAPPEND", name, f"E{number}")
    client.ok("EAPPEND", f"{name}-b", "Only")
    for start, expected in (("-2", ["E3", "E4", "Only"]), ("-0", []), ("4", ["E4"]),
                            ("-9", [*(f"E{number}" for number in range(5)), "Only"])):
        shown = operate(node, "tail", name, f"{name}-b", "--from", start, "--no-follow").stdout
        assert sorted(line.split()[3] for line in shown.splitlines()) == expected, start


def test_fields_of_their_own_are_read(node: Node, client: resp.Client, name: str) -> None:
    """A hand-written line works too: it may have numbers as values, and needs no event type."""
    client.ok("XADD", name, "*", *FIELDS)
    line = json.loads(operate(node, "tail", name, "--from", "start", "--no-follow", "--json").stdout)
    lines = [{**line, "stream": f"{name}-copy"}, {"fields": {"type": "OrderPaid", "total": 12.5, "paid": True}}]
    assert operate(node, "append", f"{name}-copy", lines=lines).stdout == "2 events stored\n"
    (_, copied), (_, made) = client.ok("XRANGE", f"{name}-copy", "-", "+")
    assert copied == FIELDS and made == [b"type", b"OrderPaid", b"total", b"12.5", b"paid", b"true"]


@pytest.mark.parametrize("line", ['{"fields":{}}', '{"fields":["a"]}', '{"fields":{"a":["b"]}}', '{"fields":"a"}',
                                  '{"fields":{"a":{"hex":"f"}}}', '{"fields":{"a":"b"},"name":"Placed"}',
                                  '{"fields":{"a":"b"},"payload":"c"}', '{"payload":"c","fields":{"a":"b"}}'])
def test_wrong_fields_are_refused(node: Node, client: resp.Client, name: str, line: str) -> None:
    done = operate(node, "append", name, lines=[line + "\n"], check=False)
    assert (done.returncode, done.stdout) == (1, "") and "line 1: " in done.stderr and "expected" in done.stderr
    assert done.stderr.endswith("\nNothing was stored.\n")
    assert client.ok("XLEN", name) == 0


@pytest.mark.slow
def test_all_that_is_stored_can_be_copied(start: Callable[..., Node]) -> None:
    """Empty event types, huge numbers, control characters and binary data are copied exactly, and only once."""
    source, target = start({"bucket.count": 1}), start({"bucket.count": 1})
    payloads = [b"", b'{"n":18446744073709551616}', b'{"a\\u0000":1e400}', b'["\\ud83d"]', b'{"a":"\xc2\x9b2J"}',
                b"\xff", b'{"a":1,}', b"{\r}", b"[" * 3000 + b"]" * 3000, b'{"a":1}\r\n']
    with source.client() as client:
        for number, payload in enumerate(payloads):
            client.ok("EAPPEND", "copied", "" if number % 2 else "Named", "PAYLOAD", payload, "METADATA", payload)
        client.ok("XADD", "copied", "*", *FIELDS)
    lines = operate(source, "tail", "--all", "--from", "start", "--no-follow", "--json").stdout
    assert '"payload":{"n":18446744073709551616}' in lines and "\x9b" not in lines
    for _ in range(2):
        assert operate(target, "append", lines=[lines]).stdout == f"{len(payloads) + 1} events stored\n"
        assert all_events(target) == all_events(source)
    source.stop()
    target.stop()


def test_ids_of_other_stores(node: Node, client: resp.Client, name: str) -> None:
    """Any id makes a line safe to send again. The same id with other content is refused."""
    lines = [{"id": str(uuid.uuid4()), "name": "A", "version": 0}, {"id": 4711, "name": "B", "version": 1},
             {"id": "1526919030474-0", "name": "C"}, {"id": f"{name}/3", "name": "D"}]
    for _ in range(2):
        assert operate(node, "append", name, lines=lines).stdout == "4 events stored\n"
    assert [event for event, _ in stored(client, name)] == [b"A", b"B", b"C", b"D"]
    done = operate(node, "append", name, lines=[{"id": 4711, "name": "Other"}], check=False)
    assert done.returncode == 1 and "EXISTS" in done.stderr


TEA = '{"name":"Platziert","payload":{"item":"Grüner Tee 🔑"}}'


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r", "\r\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_marks_and_line_ends(node: Node, client: resp.Client, name: str, encoding: str, end: str) -> None:
    """The file takes several reads."""
    done = run(BINARY, "-d", node.dir, "append", name, input=((TEA + end) * 5000).encode(encoding), text=False)
    assert done.stdout == b"5000 events stored\n", done.stderr
    assert client.ok("XLEN", name) == 5000
    assert set(stored(client, name)) == {(b"Platziert", '{"item":"Grüner Tee 🔑"}'.encode())}


def test_joined_files(node: Node, name: str) -> None:
    done = run(BINARY, "-d", node.dir, "append", name, input=2 * f"{TEA}\r\n".encode("utf-8-sig"), text=False)
    assert done.stdout == b"2 events stored\n", done.stderr


def test_a_return_within_an_event_ends_no_line(node: Node, client: resp.Client, name: str) -> None:
    text = b'{"name":"A","payload":[\r{}\r,\r{}]\r}\r{"name":"B","payload":1}\r\r{"name":}\r'
    done = run(BINARY, "-d", node.dir, "append", name, input=text, text=False)
    assert done.returncode == 1 and b"line 4: this isn't JSON" in done.stderr
    assert stored(client, name) == [(b"A", b"[\r{}\r,\r{}]"), (b"B", b"1")]


@pytest.mark.parametrize("size", [0, 300_000], ids=["short", "long"])
@pytest.mark.parametrize("encoding", ["latin-1", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le",
                                      "utf-32-be"])
def test_other_encodings_are_named(node: Node, client: resp.Client, name: str, encoding: str, size: int) -> None:
    text = f'{{"name":"Grüner Tee","payload":"{"x" * size}"}}\r\n' * 2
    done = run(BINARY, "-d", node.dir, "append", name, input=text.encode(encoding), text=False)
    assert done.returncode == 1 and b"line 1: this isn't UTF-8" in done.stderr and b"iconv" in done.stderr
    assert client.ok("XLEN", name) == 0


def test_errors_give_no_orders(node: Node, name: str) -> None:
    """An error names the stream, whose name any client may have chosen. So its control characters are escaped."""
    stream = f"{name}\x1b[2J\x9b"
    done = operate(node, "append", lines=[{"stream": stream, "name": "A", "version": 7}], check=False)
    assert f"{name}\\x1b[2J\\xc2\\x9b" in done.stderr and "\x1b" not in done.stderr
    printed, _ = in_terminal([BINARY, "-d", node.dir, "run", "EAPPEND", stream, "A", "EXPECTED_VERSION", "7"])
    assert f"{name}\\x1b[2J\\xc2\\x9b" in printed and "\x1b" not in printed


def test_files_for_people_are_named(node: Node, name: str) -> None:
    """For a JSON array, or an event over several lines, the error says how to convert the file with jq."""
    for text, filter_of_jq in (('[\n{"name":"A"}\n]\n', "'.[]'"), ('[{"name":"A"}]\n', "'.[]'"),
                               ('{\n"name":"A"\n}\n', "'.'")):
        done = operate(node, "append", name, lines=[text], check=False)
        assert done.returncode == 1 and f"jq -c {filter_of_jq}" in done.stderr


@pytest.mark.slow
def test_long_imports_show_their_progress(node: Node, client: resp.Client, name: str, tmp_path: Path) -> None:
    """A terminal shows the share of the file that is done, and at the end only the result.

    Progress appears after a second, so the test pauses netd for that long."""
    file = tmp_path / "events.ndjson"
    line = '{"name":"Counted","payload":"' + "x" * 200 + '"}\n'
    file.write_text(line * 60_000)
    netd = node.children()["netd"]

    def pause() -> None:
        wait_for("the first events", lambda: client.ok("XLEN", name) > 0)
        freeze(netd)
        time.sleep(1.1)
        os.kill(netd, signal.SIGCONT)
    pausing = threading.Thread(target=pause)
    pausing.start()
    printed, status = in_terminal(["sh", "-c", f"{BINARY} -d {node.dir} append {name} <{file}"])
    pausing.join()
    assert status == 0 and printed.endswith("60000 events stored\n")
    assert "append: " in printed and " %, " in printed and " left" in printed, printed


def test_null_is_no_value(node: Node, client: resp.Client, name: str) -> None:
    keys = ["stream", "id", "version", "timestamp", "payload", "metadata", "payload_hex", "metadata_hex", "fields"]
    lines = [{"name": "Bare", **dict.fromkeys(keys)}, {"name": "Text", "payload": "null", "metadata": "null", "id": -1},
             {"name": "Hex", "payload": None, "payload_hex": "ff"}, {"name": None, "fields": {"a": "b"}}]
    assert operate(node, "append", name, lines=lines).stdout == "4 events stored\n"
    _, events = resp.scan(client.ok("ESCAN", name, 0, 2))
    assert [(event["payload"], event["metadata"]) for event in events] == [(b"", b""), (b"null", b"null"),
                                                                           (b"\xff", b"")]
    assert events[0]["timestamp"] > 1_700_000_000_000
    for line, error in [({"name": None, "stream": name}, "name is missing"),
                        ({"name": "E", "stream": None}, "stream is missing"),
                        ({"name": "E", "stream": name, "paylaod": None}, "unknown: 'paylaod'"),
                        ({"name": "E", "stream": name, "id": ""}, "id: expected a number, or a string")]:
        assert error in operate(node, "append", lines=[line], check=False).stderr
