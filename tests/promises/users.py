"""Checks the permissions of restricted users (docs/operate/security.md) with the requests of the model's other steps.

After `log_in`, the next requests are first sent as a restricted user. The server's reply, ACL DRYRUN and
`by_the_manual`, a model of the documented rules, must agree on whether each is allowed. No reply may contain the secret
of an event in a stream that the user can't read.

The rules are those of Redis's ACL, except that a key which begins with `$`, such as `$all`, is granted only by `*` or
by a pattern that begins with `$`. A secret is a part of an event's payload. `expect(condition, fault, text)` fails the
test unless the condition holds."""

import fnmatch
import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from support.resp import Error

from .broken import Fault, expect
from .history import World
from .model import Stream
from .store import Command

PATTERNS = ("~*", "~job*", "%R~*", "%W~*", "~job-* %R~job:* %W~*-1", "~job* ~$ce-job %R~$tag-person:*")
COMMANDS = ("+@all -@admin -@dangerous", "+@read +@transaction +@connection", "+@all -xdel -del -unlink -xtrim",
            "+@all -xadd -eappend -xack", "+@read +@connection +ecommit +eerase +xdelex +xackdel +xcfgset")
# These concern no stream that a rule of the model would name.
OVERVIEWS = (["ESCHEDULES"], ["ESTREAMS", 0], ["ENAMES", 0], ["EFIND", 0], ["SCAN", 0, "COUNT", 100], ["DBSIZE"],
             ["EPOSITION"], ["ESTATUS", "NODE"], ["ESTATUS", "CLUSTER"], ["ECLUSTER"], ["ELEADER"], ["INFO", "groups"])
# The user sees only a part of these commands' replies.
FILTERED = ("EGET", "EFIND", "SCAN")
# The first argument of each is a key.
WRITES = ("XADD", "XDEL", "XDELEX", "XACKDEL", "XTRIM", "XCFGSET", "EERASE", "DEL", "UNLINK", "EAPPEND", "XACK",
          "XNACK")
READS = ("XRANGE", "XREVRANGE", "ESCAN", "XPENDING")


@dataclass(frozen=True)
class User:
    name: str
    patterns: str
    commands: str

    def may(self, access: str, key: str) -> bool:
        """Says whether the user's patterns grant `access`, which is R or W, to the key."""
        rules = (rule.partition("~") for rule in self.patterns.split())
        return any((not flags or access in flags) and fnmatch.fnmatchcase(key, pattern)
                   and (not key.startswith("$") or pattern == "*" or pattern.startswith("$"))
                   for flags, _, pattern in rules)


USERS = [User(f"user{number}", *rules) for number, rules in enumerate(itertools.product(PATTERNS, COMMANDS))]


def write_file(path: Path, has_password: bool) -> None:
    lines = [f"user {user.name} on >{user.name} {user.patterns} {user.commands}" for user in USERS]
    path.touch(0o600)
    path.write_text("\n".join(lines + ["user default on nopass ~* +@all"] * (not has_password)) + "\n")


def log_in(world: World, user: User, requests: int) -> None:
    """Sends the next `requests` requests as this user. Those that are refused are then sent as usual."""
    numbers = itertools.count(1)

    def stand_in(command: Command, options: dict[str, bool]) -> list[Any]:
        if next(numbers) == requests:
            world.store.stand_in = None
        reply = attempt(world, user, command, **options)
        return [] if is_refusal(reply) or command[0] in FILTERED else [reply]

    world.store.stand_in = stand_in


def attempt(world: World, user: User, command: Command, **options: bool) -> Any:
    verdict, = world.store.pipeline([["ACL", "DRYRUN", user.name, *command]])
    reply, = world.store.pipeline([command], user=user.name, **options)
    how = f"{command[:2]} of a user with {user.patterns} {user.commands}"
    world.store.site.happened[f"requests of users that were {'refused' if is_refusal(reply) else 'allowed'}"] += 1
    expect((verdict != b"OK") == is_refusal(reply), Fault.PERMISSIONS_DIFFER,
           f"{how}: DRYRUN says {verdict!r:.200}, and the reply is {reply!r:.200}")
    allowed = by_the_manual(user, command)
    expect(allowed is None or allowed != is_refusal(reply), Fault.PERMISSIONS_DIFFER, f"{how}: {reply!r:.200}")
    check_reply(world, user, command, reply)
    return reply


def is_refusal(reply: Any) -> bool:
    return isinstance(reply, Error) and reply.code == "NOPERM"


def by_the_manual(user: User, command: Command) -> bool | None:
    """Says whether the manual allows the user this command, or None if that takes rules that aren't modelled."""
    name, rules = str(command[0]), user.commands.split()
    if f"-{name.lower()}" in rules:
        return False
    if name == "ECOMMIT":
        keys, access = [command[at + 1] for at, word in enumerate(command) if word == "EVENT"], "W"
    elif name in WRITES + READS:
        keys, access = command[1:] if name in ("DEL", "UNLINK") else command[1:2], "W" if name in WRITES else "R"
    else:
        return None
    if not all(user.may(access, key if key.startswith("$") else Stream(key).name) for key in map(str, keys)):
        return False
    return True if user.commands == COMMANDS[0] and name != "ECOMMIT" and "DELETIONS" not in command else None


def check_reply(world: World, user: User, command: Command, reply: Any) -> None:
    """Checks that the reply shows no forbidden event. A readable $ key grants its events in any stream."""
    if any(isinstance(word, str) and word.startswith("$") and user.may("R", word) for word in command):
        return
    shown = b"\0".join(strings_of(reply))
    for stream in world.model.streams.values():
        for event in stream.events if not user.may("R", stream.name) else []:
            expect(event.draft.secret not in shown, Fault.FORBIDDEN_IS_READ,
                   f"{event}, by {command[:2]} of a user with {user.patterns}")


def strings_of(reply: Any) -> Iterator[bytes]:
    if isinstance(reply, bytes):
        yield reply
    elif isinstance(reply, list | tuple):
        for part in reply:
            yield from strings_of(part)
