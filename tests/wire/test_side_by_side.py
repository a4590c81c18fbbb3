"""The same commands to a real redis-server and to a node: redis_commands.txt and redis_group_commands.txt say which,
and where they differ."""

import os
import re
import shlex

import pytest

from support.redis_server import RedisServer
from support.resp import Error, Map, NullArray, Simple

HERE = os.path.dirname(os.path.abspath(__file__))
TIME_ID = re.compile(r'"\d{13}-\d+"')
TREE_SIZE = re.compile(r'("radix-tree-\w+") :\d+')
# Of XINFO CONSUMERS and of XPENDING: times. Of XINFO GROUPS: what Redis doesn't always know.
ANY_NUMBER = re.compile(r'("idle" |\["\d+-1" "\w+" ):\d+|("entries-read" )nil')


def commands(name):
    """(arguments, the node's answer or None where it is that of Redis) for each line."""
    with open(os.path.join(HERE, name), encoding="utf-8") as file:
        for line in file.read().split("\n"):
            command, differs, answer = line.partition(" => ")
            if line and not line.startswith("#"):
                words = [word.encode().decode("unicode_escape").encode("latin-1") for word in shlex.split(command)]
                yield words, answer if differs else None


def shown(value):
    """A reply as text that keeps all types apart."""
    if value is None:
        return "nil"
    if isinstance(value, NullArray):
        return "nil-array"
    if isinstance(value, (bool, int)):
        return f":{value}"
    if isinstance(value, Simple):
        return "+" + value.decode()
    if isinstance(value, Error):
        return "-" + value.text
    if isinstance(value, Map):
        return "{" + " ".join(f"{shown(key)} {shown(item)}" for key, item in value) + "}"
    if isinstance(value, list):
        return "[" + " ".join(shown(item) for item in value) + "]"
    return '"' + value.decode("latin-1").encode("unicode_escape").decode() + '"'


def in_protocol(answer, protocol, command):
    """An answer of redis_commands.txt, which are written as in RESP3 but for nil-array."""
    if protocol == 3:
        return answer.replace("nil-array", "nil")
    if command in (b"XREAD", b"XREADGROUP"):
        answer = re.sub(r"^{(.*)}$", r"[[\1]]", answer)
    return answer.replace("{", "[").replace("}", "]")


def pattern_of(redis_answer):
    """What the node may answer where Redis answers this: its ids are no times, and it has no radix tree."""
    answer = ANY_NUMBER.sub(r"\1\2NUMBER", TREE_SIZE.sub(r"\1 :0", redis_answer))
    pattern = r'"\\d+-1"'.join(re.escape(part) for part in TIME_ID.split(answer)).replace(r"\\d", r"\d")
    return pattern.replace("NUMBER", r":\d+")


@pytest.fixture(scope="module")
def redis_server(tmp_path_factory, next_port):
    server = RedisServer(tmp_path_factory.mktemp("redis"), next_port())
    yield server
    server.stop()


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("file", ["redis_commands.txt", "redis_group_commands.txt"])
def test_side_by_side(start, redis_server, file, protocol):
    node = start({"bucket.count": 1, "deletion.streams": "old*"})
    different = []
    with node.client(protocol) as ours, redis_server.client(protocol) as theirs:
        theirs.ok("FLUSHALL")
        for words, answer in commands(file):
            if answer is None:
                answer = shown(theirs.cmd(*words))
                pattern = pattern_of(answer)
            else:
                answer = in_protocol(answer, protocol, words[0])
                pattern = re.escape(answer).replace(r"\*", ".*")
            got = shown(ours.cmd(*words))
            if '"inactive"' not in answer:  # of Redis 7.2; test_redis_options.py checks its values
                got = re.sub(r' "inactive" :-?\d+', "", got)
            if not re.fullmatch(pattern, got, re.S):
                different.append(f"{b' '.join(words)}\n  expected {answer}\n  got      {got}")
    assert not different, f"{len(different)} answers differ:\n" + "\n".join(different)
    node.stop()
