"""Lets the conformance suite use a client library of any language as if it were Python's blocking client.

The library runs in a child process, its driver, which exchanges lines of JSON with this file. Each line has the `id` of
its call, so calls may be concurrent. A method call is a line with `do`, and ends with `ok` or `error`. A function among
its arguments stays here: the driver asks for it by a `call` line, the function's reads through its view go back to the
library, and it ends with `decided` or `fail`. An iterator's items are pulled with `next`."""

import contextlib
import functools
import itertools
import json
import os
import queue
import subprocess
import sys
import threading
from pathlib import Path

from driver_values import Draft, decode, decode_error, encode
from sierradb import NewEvent, Park, RetryLater, UnavailableError
from support.node import ROOT
from support.timing import DEADLINE_S

# The script `plants` sets this variable to a copy of the libraries that has a planted mistake.
CLIENTS = Path(os.environ.get("SIERRADB_TEST_CLIENTS") or Path(ROOT, "clients"))
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
        "-cp", ":".join(f"{CLIENTS}/java/target/{part}" for part in ("classes", "test-classes", "dependency/*"))]
# A new library adds the command of its driver. tests/libraries/run builds those that aren't Python's.
DRIVERS = {
    **{mode: [sys.executable, Path(__file__).with_name("driver_python.py"), mode] for mode in ("blocking", "asyncio")},
    "typescript": ["node", CLIENTS / "typescript/dist/test/driver.js"],
    "java": [*JAVA, "io.sierradb.suite.Driver"],
}
TESTED = os.environ.get("SIERRADB_TEST_LIBRARIES", "blocking asyncio").split()


class Strange(Exception):
    """The driver throws what a library expects least: no ordinary exception, and one that can't describe itself."""


THROWN = {Park: "park", RetryLater: "later", Strange: "strange", UnavailableError: "unavailable"}


def environment():
    return os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}


class Driver:
    """`log` is an open file for the driver's stderr, to which its library logs."""

    def __init__(self, name, log=None, **variables):
        self.name = name
        self.process = subprocess.Popen(DRIVERS[name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8",
                                        stderr=log, env=environment() | variables)
        self.inboxes, self.numbers, self.writing = {}, itertools.count(), threading.Lock()
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for text in self.process.stdout:
            line = json.loads(text, object_hook=decode)
            self.inboxes[line["id"]].put(line)
        for inbox in list(self.inboxes.values()):
            inbox.put({"error": "own", "message": "the driver has ended"})

    def say(self, id, **line):
        with self.writing:
            self.inboxes.setdefault(id, queue.SimpleQueue())
            print(json.dumps(encode({"id": id, **line})), file=self.process.stdin, flush=True)

    def hear(self, id):
        return self.inboxes[id].get(timeout=2 * DEADLINE_S)

    def end(self):
        self.process.kill()
        self.process.wait()


class RemoteView:
    """The view through which one call of a test's function reads, by requests to the driver."""

    def __init__(self, driver, id):
        self.driver, self.id, self.last_error = driver, id, None

    def ask(self, **request):
        self.driver.say(self.id, **request)
        if "error" in (line := self.driver.hear(self.id)):
            self.last_error = decode_error(line)
            raise self.last_error
        return line["ok"]

    def read(self, source, after=None):
        return self.ask(read=[source, after])

    def fold(self, source, every, schema=1, is_reversed=False):
        return self.ask(fold=[source, every, schema, is_reversed])

    def is_stopping(self):
        return self.ask(stopping=True)

    def run(self, function, arguments, raised):
        try:
            decided = function(self, *arguments)
            events = [decided] if isinstance(decided, NewEvent | Draft) else list(decided or ())
            self.driver.say(self.id, decided=events)
        except BaseException as error:
            raised.append(error)
            how = "again" if error is self.last_error else THROWN.get(type(error), "own")
            with contextlib.suppress(BrokenPipeError):  # the driver has ended in the function
                self.driver.say(self.id, fail=how, **{"with": getattr(error, "delay", str(error))})


class RemoteClient:
    def __init__(self, driver, *urls, **options):
        self.driver, self.name, self.loops = driver, next(driver.numbers), []
        self.call("connect", *urls, **options)

    def begin(self, method, args, options):
        id = next(self.driver.numbers)
        self.driver.say(id, client=self.name, do=method, args=args, options=options)
        self.loops += [id] * (method in ("project", "follow", "work"))
        return id

    def call(self, method, *args, **options):
        id, raised = self.begin(method, args, options), []
        while "call" in (line := self.driver.hear(id)):
            view, function = RemoteView(self.driver, line["call"]), next(filter(callable, args))
            threading.Thread(target=view.run, args=(function, line["args"], raised), daemon=True).start()
        if "error" in line:
            raise raised[-1] if line["error"] == "own" and raised else decode_error(line)
        return line["ok"]

    def iterate(self, method, *args, **options):
        id = self.begin(method, args, options)
        while True:
            self.driver.say(id, next=1000 if method == "read" else 1)
            if "error" in (line := self.driver.hear(id)):
                raise decode_error(line)
            if "ok" in line:
                return
            yield from line["items"]

    def abort_last_loop(self):
        self.driver.say(self.loops.pop(), abort=True)

    def __getattr__(self, method):
        return functools.partial(self.iterate if method in ("read", "project", "follow") else self.call, method)
