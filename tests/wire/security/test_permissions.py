"""Tests which key permissions each command needs, what a change of the users file does to connections, and the log.

All tests share one node. Its user `shop` may read and write `own*`, only read `read*`, `$partition-1` and `$ce-own`,
and only write `write*`. `ours.change` replaces the users file, and waits until the node has read it. `Elsewhere` is a
client that connects from an address other than loopback.

`$partition-N` is the key for reading a partition, as EPSCAN, EPSUB, EPSEQ and EQUERY do. Without it, such a read needs
MATCH patterns that are literally among those that the user may read. `$ce-own` reads the streams `own-...`, and `$all`
all events. `{K}name` is a stream with an explicit partition key, and only its name is checked. `is_refused` recognises
an error by its code, NOPERM by default. `clocks.advance` moves the node's clocks by some seconds."""

import re

import pytest
from shared.other_machine import Elsewhere
from shared.replies import is_refused
from shared.users import Users
from support.clocks import Clocks
from support.node import wait_for
from support.resp import Client

SHOP = "user shop on >pw ~own* %R~read* %W~write* %R~$partition-1 %R~$ce-own +@all\n"
KEY = "7c9e6679-7425-40de-944b-e07fc1f90ae7"  # not in partition 1


@pytest.fixture(scope="module")
def clocks(tmp_path_factory):
    return Clocks(tmp_path_factory.mktemp("clocks") / "node")


@pytest.fixture(scope="module")
def ours(start, tmp_path_factory, clocks):
    made = Users(lambda config, **more: start(config, build=clocks.build, **more), tmp_path_factory.mktemp("users"),
                 SHOP, **{"bucket.count": 1, "deletion.streams": "own-*"})
    yield made
    made.node.stop()


# Each row has a command, the values of its ? that `shop` may use, and those that it may not. K stands for KEY.
NEEDS = [
    ("EAPPEND ? E", "own write", "read other"),
    ("EMAPPEND K own E ? E write E", "own", "read"),
    ("EMAPPEND {tag} ? E", "own", "other"),
    ("XRANGE ? - +", "read {K}own $partition-1 $ce-own", "write {K}other $partition-2 $all"),
    ("EXISTS own ? own", "read write", "other"),
    ("XINFO STREAM ?", "read", "write"),
    ("XREAD STREAMS own ? own 0 0 0", "read $partition-1", "write $partition-2"),
    ("XREAD STREAMS ? 0", "$ce-own", "$ce-other"),
    ("XREADGROUP GROUP g c STREAMS own ? > >", "own2", "other"),
    ("EPSEQ ?", "1", "2 K"),
    ("EPSCAN ? - +", "1", "2 K"),
    ("EPSCAN 2 - + MATCH ?", "own* read*", "write* * own1*"),
    ("EPSCAN 2 - + MATCH own* MATCH ? EVENT 1 E", "read*", "other"),
    ("EPSCAN ? - + EVENT 1 own*", "1", "2"),
    ("EQUERY K MATCH ?", "own*", "write*"),
    ("ESUB own ? own2", "read", "write"),
    ("ESUB ?", "$ce-own read", "$all other"),
    ("EPSUB ?", "1", "0-1 1-2 *"),
    ("EPSUB * MATCH ?", "own*", "other*"),
    ("ECOMMIT REQUEST r EVENT ? E p EVENT own E p", "write", "read"),
    ("ECOMMIT REQUEST r COMMAND ? c EVENT own E p", "own", "other"),
    ("ECOMMIT REQUEST r EXPECT ? empty", "read write", "other"),
    ("ECOMMIT REQUEST r UNLESS 3 K MATCH ?", "read*", "write*"),
    ("ECOMMIT REQUEST r ACK ? g 0-1@1", "write", "read"),
]


def words(line):
    return [KEY if word == "K" else word.replace("{K}", f"{{{KEY}}}") for word in line.split()]


def test_each_key_of_a_command_is_checked(ours):
    with ours.client() as admin, ours.client("shop", "pw") as shop:
        for command, allowed, refused in NEEDS:
            for key in allowed.split():
                assert admin.cmd("ACL", "DRYRUN", "shop", *words(command.replace("?", key))) == b"OK", (command, key)
            for key in refused.split():
                assert is_refused(shop.cmd(*words(command.replace("?", key)))), (command, key)
        assert admin.ok("ACL", "DRYRUN", "shop", "EXISTS", "own", "other").endswith(b" the 'other' key")


def test_wrong_arguments_permit_nothing_and_get_their_usual_error(ours):
    with ours.client() as admin, ours.client("shop", "pw") as shop:
        for line in ("EMAPPEND nokey own E", "EMAPPEND K own E other", "XREAD COUNT x STREAMS own 0",
                     "XREAD STREAMS own $partition-99 0 0", "XREADGROUP GROUP g c COUNT x STREAMS own >",
                     "XLEN " + "x" * 999, "EPSEQ x", "EPSCAN x - +", "EPSCAN 2 x +", "EPSCAN 2 - + NOTHING",
                     "EQUERY nokey", "ECOMMIT REQUEST r EVENT own E p NOTHING", "ESUB own FROM x", "EPSUB 1 FROM x"):
            assert shop.cmd(*words(line)).text == admin.cmd(*words(line)).text, line
            assert admin.cmd("ACL", "DRYRUN", "shop", *words(line)) != b"OK", line


def test_a_change_ends_only_the_connections_that_lose_something(ours):
    """The log's count of 5 users includes `default`."""
    ours.change(SHOP + "user gains on nopass ~a +@all\nuser loses on nopass ~* +@all\nuser went on nopass +ping\n")
    with ours.client("gains") as gains, ours.client("loses") as blocked, ours.client("loses") as subscriber, \
            ours.client("went") as idle, ours.client("shop", "pw") as same:
        subscriber.ok("ESUB", "b")
        blocked.send("XREAD", "BLOCK", 0, "STREAMS", "b", "$")
        wait_for("it is blocked", lambda: b"blocked_clients:1" in same.ok("INFO", "clients"))
        before = len(ours.node.log_text())
        ours.change(SHOP + "user came\nuser gains on nopass ~a ~b +@all\nuser loses on nopass ~a +@all\n")
        assert blocked.closed() and subscriber.closed() and idle.closed()
        assert (gains.ok("XLEN", "b"), gains.ok("ACL", "WHOAMI"), same.ok("PING")) == (0, b"gains", b"PONG")
    assert [line.split(" event=")[1] for line in ours.node.log_text()[before:].splitlines() if "=user" in line] == [
        "user.changed user=came change=added", "user.changed user=gains change=other_rights",
        "user.changed user=loses change=other_rights", "user.changed user=went change=removed",
        "users.read users=5 connections_ended=3"]


def test_a_hundred_changed_users_are_named_and_the_rest_is_counted(ours):
    """The second file adds 101 users to the 100 of the first."""
    ours.change(SHOP + "# Only the shop.")
    for count, further in (100, []), (201, ["1"]):
        before = len(ours.node.log_text())
        ours.change(SHOP + "".join(f"user u{number}\n" for number in range(count)))
        log = ours.node.log_text()[before:]
        assert (log.count("change=added"), re.findall(r"further=(\d+)", log)) == (100, further)


def test_a_default_user_without_a_password_is_only_for_this_machine(ours):
    ours.change(SHOP + "user default on nopass ~a +@all\nuser guest on nopass\n")
    with Client(ours.node.port, None) as near, Elsewhere(ours.node.port) as far:
        assert near.ok("XLEN", "a") == 0 and is_refused(near.cmd("XLEN", "own"))
        assert near.pipeline([("AUTH", "shop", "pw"), ("XLEN", "own"), ("RESET",), ("ACL", "WHOAMI"),
                              ("AUTH", "default", "x")]) == [b"OK", 0, b"RESET", b"default", b"OK"]
        assert is_refused(far.cmd("XLEN", "a"), "NOAUTH") and is_refused(far.cmd("AUTH", "default", "x"), "WRONGPASS")
        assert far.ok("AUTH", "guest", "x") == b"OK"
    ours.change(SHOP)


def test_refusals_are_logged_at_once_and_their_repeats_after_a_minute(ours, clocks):
    ours.change(SHOP + "".join(f"user {name} on >pw ~* +@all -info -xtrim\n" for name in ("asks", "trims")))
    with ours.client("asks", "pw") as asks, ours.client("trims", "pw") as trims:
        assert all(is_refused(reply) for reply in asks.pipeline([("INFO",)] * 4))
        assert "'xtrim' command" in trims.cmd("XADD", "own-1", "MAXLEN", 1, "*", "a", "b").text
        # From the sixth wrong password on, the refusal is delayed.
        for name in "a-password", *["asks"] * 6:
            assert is_refused(asks.cmd("AUTH", name, "wrong"), "WRONGPASS")
    for line in ("command.refused user=asks address=127.0.0.1 command=INFO", "login.refused user=? address=127.0.0.1",
                 "command.refused user=trims address=127.0.0.1 command=XTRIM"):
        assert f"event={line} count=1\n" in ours.node.log_text()

    def counted(event):
        clocks.advance(0.5)
        return sum(map(int, re.findall(rf"event={event} user=asks .*count=(\d+)", ours.node.log_text())))

    wait_for("all are counted", lambda: (counted("command.refused"), counted("login.refused")) == (4, 6))
