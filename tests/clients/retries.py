"""Tests that ECOMMIT takes effect once when Redis clients resend it by their default retries.

A proxy loses the reply to the first copy, or holds that copy back until after the second. In between, another client
may break one of the commit's guards, or submit the same command (a second "click"). The sender must be told the true
outcome, and a copy that arrives late must get the same one."""

import itertools
import json
import os
import select
import subprocess
import sys

import installed
from support.commits import commit, event, request, state
from support.proxy import Proxy
from support.resp import Map
from support.timing import DEADLINE_S

# Each of these programs sends the command of each input line, and prints its outcome or its error's code.
PYTHON = """
import json, sys, redis
db = redis.Redis(port=int(sys.argv[1]), protocol=2, decode_responses=True)
for line in sys.stdin:
    try:
        print(db.execute_command(*json.loads(line))[1], flush=True)
    except redis.RedisError as error:
        print(str(error).split()[0], flush=True)
"""
NODE = """
const db = new (require("ioredis").Redis)(Number(process.argv[1]));
db.on("error", () => {});
require("readline").createInterface(process.stdin).on("close", () => db.disconnect()).on("line", line =>
  db.call(...JSON.parse(line)).then(reply => reply[1], error => error.message.split(" ")[0]).then(console.log));
"""
SENDERS = {  # name: (language, command, environment)
    "redis-py": ("python", [sys.executable, "-c", PYTHON], {}),
    "ioredis 5": ("js", ["node", "-e", NODE], installed.OLDER_JS),
    "ioredis": ("js", ["node", "-e", NODE], installed.ENVIRONMENTS["js"]),
}


def try_one(client, proxy, sender, name, fault, meanwhile):
    """Something happens between the first copy and the library's own second one."""
    payer, payee, limit = (f"{name}-{part}-deleted" for part in ("payer", "payee", "limit"))
    commit(client, event(limit))
    token = state(client, limit)["token"].decode()
    # The command's id is "pay". The guards demand that `limit` is at version 0, that nothing of it was erased since the
    # token was read, and that no event with the tag "frozen" has the partition key of `name`.
    clauses = [("COMMAND", payer, "pay"), ("EXPECT", limit, 0), ("INTACT", limit, token),
               ("UNLESS", 3, f"{{{name}}}", "TAGS", "frozen"), event(payer), event(payee)]
    rivals = []
    proxy.before_break = {
        "nothing": lambda: None,
        "append": lambda: commit(client, event(limit)),
        "erasure": lambda: client.ok("XDEL", limit, "0-1"),
        "tag": lambda: commit(client, event(name, "TAGS", "frozen")),
        "click": lambda: rivals.append(commit(client, *clauses)),
    }[meanwhile]
    setattr(proxy, fault, "ECOMMIT")
    print(json.dumps(request(*clauses)), file=sender.stdin, flush=True)
    assert select.select([sender.stdout], [], [], DEADLINE_S)[0], f"{name}: no reply"
    told = sender.stdout.readline().strip()
    # A copy whose reply was lost is stored before anything else happens. A broken guard is the error WRONGVER, and a
    # commit's outcome is the list of its versions.
    was_first = fault == "lose_reply_to" or meanwhile == "nothing"
    assert getattr(proxy, fault) is None, f"{name}: nothing was lost"
    assert told == ("committed" if was_first else "repeat" if rivals else "WRONGVER"), f"{name}: {told}"
    assert rivals in ([], ["repeat" if was_first else [0, 0]]), f"{name}: the other click got {rivals}"
    if fault == "hold_back":
        late = proxy.deliver_late()
        if isinstance(late, Map):  # the library has chosen RESP3
            late = late["outcome"]
        assert told.encode() in late, f"{name}: the delayed copy has another outcome: {late}"
    assert client.ok("XLEN", payer) == client.ok("XLEN", payee) == (told != "WRONGVER"), name


def run(node, library):
    language, command, environment = SENDERS[library]
    installed.need(language)
    with node.client() as client, Proxy(node.port) as proxy, subprocess.Popen(
            [*command, str(proxy.port)], env=os.environ | environment,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as sender:
        for case in itertools.product(["hold_back", "lose_reply_to"], ["nothing", "append", "erasure", "tag", "click"]):
            try_one(client, proxy, sender, "-".join([*library.split(), *case]), *case)
