"""Tests tags on the command line: the filter --tag of `tail` and `find`, and tags in the lines of `append`.

In `shop`, event N of 120 has the payload N, and a tag `by:D` for each of 2, 3 and 5 that divides N. So the expected
results are multiples. Its stream is cart-(N % 7), and its type is Seen if 4 divides N, or else Paid.
docs/reference/command-line.md describes the options. An event must have all the given tags. `operate` runs a command
with `lines` as JSON on its input, and `following` yields a function that reads a running command's next line."""

import json
from collections.abc import Callable

import pytest
from support.command_line import following, operate
from support.node import Node
from support.resp import Client

ODD = ['say "hi" \\', "a/b#c%{d}<e>", "Zoë 😀", "-n", "x" * 255]


def tags_of(number: int) -> list[str]:
    return [f"by:{divisor}" for divisor in (2, 3, 5) if number % divisor == 0]


@pytest.fixture(scope="module")
def shop(start: Callable[..., Node]) -> Node:
    node = start({"bucket.count": 2, "partition.count": 8})
    operate(node, "append", lines=[
        {"stream": f"cart-{i % 7}", "name": "Paid" if i % 4 else "Seen", "tags": tags_of(i), "payload": str(i),
         "timestamp": 1_000_000 + i} for i in range(120)])
    return node


def events(node: Node, *args: str) -> list[dict]:
    return [json.loads(line) for line in operate(node, *args, "--json", check=False).stdout.splitlines()]


def numbers(node: Node, *args: str) -> list[int]:
    return [int(event["payload"]) for event in events(node, *args)]


@pytest.mark.parametrize(("args", "wanted"), [
    (("--all", "--tag", "by:5"), range(0, 120, 5)),
    (("--all", "--tag", "by:2", "--tag", "by:3"), range(0, 120, 6)),
    (("cart-*", "--tag", "by:5,by:3", "--event", "Seen"), [0, 60]),
    (("cart-0", "--tag", "by:3"), range(0, 120, 21)),
    (("cart-0", "cart-1", "--tag", "by:5", "--tag", "by:2", "--event", "Paid"), [50, 70]),
    (("--all", "--tag", "by"), []),
    (("cart-0", "--tag", "by"), [])])
@pytest.mark.slow
def test_tail_prints_the_events_with_all_tags(shop: Node, args: tuple[str, ...], wanted: range) -> None:
    assert sorted(numbers(shop, "tail", *args, "--from", "start", "--no-follow")) == list(wanted)
    assert numbers(shop, "tail", *args, "-n", "3", "--no-follow") == list(wanted)[-3:]


@pytest.mark.slow
def test_tail_after_a_position_and_by_partition(shop: Node) -> None:
    first, *rest = events(shop, "tail", "cart-0", "--tag", "by:5", "--after", "0", "--no-follow")
    assert events(shop, "tail", "cart-0", "--tag", "by:5", "--after", first["position"], "--no-follow") == rest != []
    # `--from -999` starts so many events before the end of each partition.
    by_partition = numbers(shop, "tail", "--all", "--tag", "by:5", "--from", "-999", "--no-follow")
    assert sorted(by_partition) == list(range(0, 120, 5))


@pytest.mark.slow
def test_find(shop: Node) -> None:
    assert numbers(shop, "find", "--tag", "by:5", "--tag", "by:3") == list(range(105, -1, -15))
    assert numbers(shop, "find", "1", "--tag", "by:5", "--stream", "cart-[13]", "-n", "2") == [115, 15]
    assert operate(shop, "find", "--tag", "by", check=False).stderr == "There is no such event.\n"
    for text, hint in ("by:5", "This is also a tag. Its events: sierradb find --tag by:5\n"), ("by", ""), (",", ""):
        assert operate(shop, "find", text, check=False).stderr == hint + "There is no such event.\n"
    [event] = events(shop, "find", "--tag", "by:2,by:3,by:5", "-n", "1")
    assert event["tags"] == tags_of(90) and events(shop, "find", event["id"]) == [event]
    assert operate(shop, "find", event["id"]).stdout.endswith(" cart-6 12 Paid tags=by:2,by:3,by:5 90\n")


@pytest.mark.slow
def test_only_events_with_tags_have_the_key(shop: Node) -> None:
    for command in ("tail", "--all", "--from", "start", "--no-follow"), ("find",):
        found = events(shop, *command)
        assert len(found) == 120
        assert all(event.get("tags") == (tags_of(int(event["payload"])) or None) for event in found)


@pytest.mark.parametrize("selected", ["--all", "stream"])
def test_tail_follows(node: Node, client: Client, name: str, selected: str) -> None:
    client.ok("EAPPEND", name, "First", "TAGS", name)
    with following(node, "tail", name if selected == "stream" else selected, "--tag", name, "-n", "1") as next_line:
        assert next_line().endswith(f" 0 First tags={name}\n")
        client.pipeline([("EAPPEND", name, "None"), ("EAPPEND", name, "Other", "TAGS", f"{name}x"),
                         ("EAPPEND", name, "Last", "TAGS", f"a,{name}")])
        assert next_line().endswith(f" 3 Last tags=a,{name}\n")


def test_a_copy_keeps_the_tags(node: Node, client: Client, name: str) -> None:
    client.ok("XADD", name, "*", "event_name", "Odd", "tags", ",".join(ODD))
    client.ok("XADD", name, "*", "tags", "a field,of its own")
    exported = operate(node, "tail", name, "--from", "start", "--no-follow", "--json").stdout
    assert [json.loads(line).get("tags") for line in exported.splitlines()] == [ODD, None]
    for _ in range(2):
        operate(node, "append", lines=[exported.replace(name, f"{name}-copy")])
    assert client.ok("ESCAN", f"{name}-copy", "-", "+", "FIELDS", 2, "tags", "payload") == client.ok(
        "ESCAN", name, "-", "+", "FIELDS", 2, "tags", "payload")
    for tag in ODD:
        assert len(events(node, "find", "--stream", f"{name}*", "--tag", tag)) == 2


@pytest.mark.parametrize(("tags", "text"), [
    ("a,b", 'tags: expected an array of strings, as ["course:1","student:7"]'),
    ([42], "tags: expected an array of strings"),
    (["a", "b,c"], "tag 2 has a comma"),
    ([""], "tag 1 is empty"),
    (["a", "b "], "tag 2 begins or ends with a space"),
    (["a\x1b"], "tag 1 has a control character"),
    (["x" * 256], "tag 1 is longer than 255 bytes"),
    ([str(i) for i in range(1001)], "more than 1000 tags")])
def test_wrong_tags_are_explained(node: Node, name: str, tags: object, text: str) -> None:
    done = operate(node, "append", name, lines=[{"name": "A", "tags": tags}], check=False)
    assert done.returncode == 1 and done.stderr.startswith(f"sierradb: line 1: {text}")
    assert done.stderr.endswith("\nNothing was stored.\n")


@pytest.mark.parametrize(("args", "text"), [
    (("tail", "cart-1", "--tag", ""), "--tag: expected a tag"),
    (("tail", "cart-1", "--tag", "a, b"), "--tag: tag 2 begins or ends with a space"),
    (("find", "--tag", "a", "--tag", ""), "--tag: tag 2 is empty"),
    (("append", "--tag", "a"), "--tag means nothing here")])
def test_a_wrong_option_is_explained(node: Node, args: tuple[str, ...], text: str) -> None:
    done = operate(node, *args, check=False)
    assert done.returncode == 2 and done.stderr.startswith(f"sierradb: {text}")
