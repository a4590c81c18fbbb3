"""Tests that a key or filter which probably matches no event is refused, or named in a warning in the node's log.

The typical mistake is a pattern or a list where only one name is taken, as in `$ce-order-*`, which reads a category of
exactly that name. The log names at most LOGGED_MAX such arguments.

`$ce-X` reads the category X (the streams `X-...` or `X:...`), `$et-X` an event type, `$tag-X` a tag, and `$all`
everything. `{UUID}name` is a stream with an explicit partition key, which those keys don't take. The filters MATCH,
EVENT and TAGS select by stream pattern, type and tag, and only MATCH takes wildcards."""

import itertools
import re

import pytest
from support.resp import Error

UUID = "{0f5e9f2c-1111-4222-8333-444455556666}"
# Mistaken keys. Each gets a new number in place of #, because the log names an argument only once.
KEYS = ["$ce-order#-*", "$ce-*-eu#", "$ce-ord?r#", "$ce-[ab]#", "$ce-a,b#", "$ce-order#-", "$ce-order#:",
        f"$ce-{UUID}order#", "$ce-$all#", "$et-Order#*", "$et-A,B#", "$et-$et-Paid#", "$tag-course#:*", "order#-*",
        "*-eu#", "$All#", "$partition-9#9", f"{UUID}$all#"]
TAKE_KEYS = ["XGROUP CREATE {} g 0 MKSTREAM", "XREADGROUP GROUP g w STREAMS {} >", "XACK {} g 1-1", "XINFO GROUPS {}",
             "XINFO STREAM {}", "XPENDING {} g", "XRANGE {} - +", "XREVRANGE {} + -", "XREAD STREAMS {} 0",
             "XREAD STREAMS a {} 0 0", "XLEN {}", "ESCAN {} - +", "ESCAN {} 5 +", "ESVER {}", "ESUB {}", "ESUB a {}",
             "EXISTS {}", "TYPE {}", "TTL {}", "WATCH {}", "EERASED {}", "DEL {}", "XTRIM {} MAXLEN 1",
             "XCFGSET {} MAXLEN 1", "XDEL {} 0-1"]
FILTERS = ["MATCH $All#", "MATCH $et#*", "EVENT 1 Order#*", "EVENT 2 Paid $et-Paid#", "EVENT 1 A,B#", "TAGS course#:*",
           "TAGS $tag-a#"]
TAKE_FILTERS = ["EPSCAN 0 - +", "ESCAN $all - +", "EPSUB *", "ESUB $all", "EFIND 0", "ESTREAMS 0", "ENAMES 0",
                "EQUERY {shop}", "XGROUP CREATE $all g# 0"]
CONFIG = {"bucket.count": 1, "deletion.streams": "*"}
LOGGED_MAX = 32
numbers = map(str, itertools.count())


def warnings(node):
    return re.findall(r'level=warn .*event=command.doubtful_argument .*argument="(.*?)" reason', node.log_text())


def is_silent(node, line, argument):
    with node.client() as client:
        return not isinstance(client.cmd(*line.split()), Error) and argument not in warnings(node)


def silent_keys(node, command, keys):
    keys = [key.replace("#", next(numbers)) for key in keys]
    return [(command, key) for key in keys if is_silent(node, command.format(key), key)]


def test_a_group_of_a_pattern_and_other_mistakes(start):
    node = start(CONFIG)
    assert silent_keys(node, TAKE_KEYS[0], KEYS) == []
    assert not is_silent(node, "SCAN 0 MATCH $ce-order*", "$ce-order*")
    assert not is_silent(node, "EQUERY {shop} EVENT 1 Order*", "Order*")


@pytest.mark.slow
@pytest.mark.parametrize("command", TAKE_KEYS[1:])
def test_each_command_that_takes_a_key(start, command):
    assert silent_keys(start(CONFIG), command, KEYS) == []


@pytest.mark.slow
@pytest.mark.parametrize("command", TAKE_FILTERS)
def test_each_command_that_takes_a_filter(start, command):
    node = start(CONFIG)
    for words in FILTERS:
        line = f"{command} {words}".replace("#", next(numbers))
        assert not is_silent(node, line, line.split()[-1]), line


@pytest.mark.slow
def test_a_condition_that_guards_nothing(start):
    node = start(CONFIG)
    with node.client() as client:
        client.pipeline([("MULTI",), ("EUNLESS", "{shop}", "TAGS", "seat:*"), ("DISCARD",)])
    assert warnings(node) == ["seat:*"]


@pytest.mark.slow
def test_what_is_right_gets_no_warning_and_the_log_has_a_limit(start):
    """An append gets no warning for an odd name. Each argument is logged once."""
    node = start(CONFIG)
    with node.client() as client:
        client.ok("XADD", "odd*name", "*", "event_name", "Odd*", "tags", "odd*")
        client.ok("EAPPEND", "odd*name", "Odd*")
        for key in "$all", "$ce-order-line", "$ce-{shop}cart", "$et-$erased", "$tag-url:a?b", "$deletions-3", "a[3]?":
            client.ok("XRANGE", key, "-", "+")
        client.ok("EPSCAN", 0, "-", "+", "MATCH", "$deletions", "MATCH", "$del*", "MATCH", "*$")
        assert warnings(node) == []
        keys = [f"order-{number}-*" for number in range(2 * LOGGED_MAX)]
        client.pipeline([("XLEN", key) for key in keys for _ in range(2)])
    assert warnings(node) == keys[:LOGGED_MAX]


@pytest.mark.slow
@pytest.mark.parametrize("line", [
    *(f"tail --from start --no-follow {words}" for words in [
        "$ce-order-*", "$ce-order-", "$et-A,B", "$All", "$All*", "$partition-99", f"{UUID}$all", "--all --event Order*",
        "order-1 --tag course:*"]),
    "streams $All*", "streams $ce-order", "streams --latest $et*", "events --stream $All", "find --stream $All",
    "find --event $et-Paid", "find --tag course:*", "deletions --stream $All", "groups show $ce-order-* g"])
def test_the_command_line_says_so_itself(node, line):
    done = node.cli(*line.split(), "-d", node.dir, check=False)
    assert done.returncode != 0 and done.stderr or "probably matches no event" in done.stderr, done
