"""`sierradb` as people run it: with lines as its input, in a time zone, in a working directory."""

import json
import subprocess

from .timing import DEADLINE_S


def sierradb(node, *args, lines=(), env=None, cwd=None, here=True):
    """The finished process, whatever its exit status. here: the command gets the node's directory."""
    return subprocess.run([node.binary, *(["-d", node.dir] if here else []), *map(str, args)], cwd=cwd, text=True,
                          input="".join(json.dumps(line) + "\n" for line in lines), capture_output=True, check=False,
                          env=node.environment() | {"TZ": "UTC"} | (env or {}), timeout=DEADLINE_S)


def json_lines(node, *args):
    done = sierradb(node, *args, "--json")
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def export(node, *start):
    """All events, as `append` reads them."""
    return json_lines(node, "tail", "--all", *(start or ("--from", "start")), "--no-follow")
