"""The programs in the documents, as they are printed there but for the ports: each document against a node of its own,
from its first line to its last. What a program prints must be what the document says."""

import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys

import pytest

import doc_tables
from support.groups import Group
from support.node import Node, build_dir, first_port, port_free, process_alive, wait_for
from support.timing import DEADLINE_S
from test_moving import postgresql  # noqa: F401

# What runs a snippet of a language; {} is its file.
RUNNERS = {
    "sh": ["bash", "-euo", "pipefail", "{}"],
    "python": [sys.executable, "-u", "{}"],
    "js": ["node", "{}"],
    "ruby": ["ruby", "{}"],
    "php": ["php", "{}"],
    "java": ["java", "{}"],
    "go": ["go", "run", "{}"],
    "c": ["sh", "-c", "cc -Wall -Werror -o program -x c {} -lhiredis && ./program"],
}
# Tells whether the language's Redis library is there. tests/clients/run installs it; without it the snippet isn't run.
LIBRARIES = {
    "js": ["node", "-e", "require('redis')"],
    "ruby": ["ruby", "-e", "require 'redis'"],
    "php": ["php", "-r", "exit(extension_loaded('redis') ? 0 : 1);"],
    "java": ["javap", "redis.clients.jedis.Jedis"],  # found by CLASSPATH
    "go": ["go", "list", "github.com/redis/go-redis/v9"],
    "c": ["test", "-e", "/usr/include/hiredis/hiredis.h"],
}
PROMPT = "127.0.0.1:9090> "
OWN_NODES = "<!-- test: this page starts its own nodes -->"


def plain(text, roughly=False):
    """What may differ from run to run is made equal: ids, positions, times; roughly: all numbers, spaces and paths."""
    text = re.sub(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "ID", text)
    text = re.sub(r"\b\d{19}\b", "POSITION", text)
    text = re.sub(r"\b\d{13}\b", "MS", text)
    text = re.sub(r"\b\d\d:\d\d:\d\d\.\d{3}\b", "TIME", text)
    text = re.sub(r"^\(\d+\.\d\ds\)$", "", text, flags=re.M)  # redis-cli tells when an answer took over 0.5 s
    if roughly:
        text = re.sub(r"/\S+", "PATH", re.sub(r" +", " ", text))
        text = re.sub(r"(?<= )(-|[\d.]+(ms|s)?)(?= |$)", "N", text, flags=re.M)
        text = re.sub(r"127\.0\.0\.1:\d+", "ADDRESS", text)
    return [line.rstrip() for line in text.splitlines() if line.strip()]


class Page:
    """A document's programs, with a folder that they share."""

    def __init__(self, folder):
        self.folder, self.sessions = folder, []
        self.ports = free_ports(first_port(9140))
        self.node_ports = free_ports(self.ports + 3)
        self.http_port = free_ports(self.node_ports + 3)
        tools = folder / "tools"
        tools.mkdir()
        self.tool(tools / "sierradb", os.path.join(build_dir(), "supervisor", "sierradb"))
        self.tool(tools / "redis-cli", shutil.which("redis-cli"), "--no-raw")
        os.symlink(build_dir(), folder / "build")
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("SIERRADB_")}
        self.environment |= {"PATH": f"{tools}:{os.environ['PATH']}", "NODE_PATH": "/usr/share/nodejs"}

    @staticmethod
    def tool(path, program, *options):
        path.write_text(f'#!/bin/sh\nexec {" ".join([program, *options])} "$@"\n')
        path.chmod(0o755)

    def text(self, text):
        """In all documents 9090 to 9092 are clients' ports, 9190 to 9192 those between nodes, 9290 is the console's."""
        text = re.sub(r"\b9290\b", str(self.http_port), text)
        for written, first in ("909", self.ports), ("919", self.node_ports):
            text = re.sub(rf"\b{written}([0-2])\b", lambda match: str(first + int(match[1])), text)
            text = text.replace(f"{written}$i", f"$(({first} + i))")
        return text

    def use_postgresql(self, psql):
        """psql: its command line for the server that the page's programs are to find."""
        for name, option in ("PGHOST", "-h"), ("PGUSER", "-U"), ("PGDATABASE", "-d"):
            self.environment[name] = psql[psql.index(option) + 1]

    def lacks_library(self, language):
        probe = LIBRARIES.get(language)
        if probe is None or (shutil.which(probe[0]) and subprocess.run(
                probe, env=self.environment, capture_output=True, check=False).returncode == 0):
            return None
        return f"no Redis client for {language}"

    def run(self, snippet):
        path = self.folder / f"program.{snippet.language}"
        path.write_text(self.text(snippet.body))
        command = [part.format(path) for part in RUNNERS[snippet.language]]
        with open(self.folder / "output", "w+b") as output:
            process = subprocess.Popen(command, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL,
                                       stdout=output, stderr=subprocess.STDOUT, start_new_session=True)
            self.sessions.append(process.pid)
            wanted = None if snippet.output is None else plain(snippet.output)

            def printed():
                return plain((self.folder / "output").read_text())

            # A program that follows events prints what it should and goes on.
            wait_for(f"the end of {snippet.place}, or its output",
                     lambda: process.poll() is not None or (wanted is not None and printed() == wanted))
            code = process.poll()
            assert code in (None, 0), (snippet.place, "\n".join(printed()))
            assert wanted is None or printed() == wanted, snippet.place
            if code is None:
                process.kill()
                process.wait()

    def console(self, snippet):
        """`$ command` or a command at redis-cli's prompt, and below it what it prints."""
        for command, wanted in re.findall(rf"^((?:\$ |{PROMPT}).*)\n((?:(?!\$ |{PROMPT}).*\n)*)", snippet.body, re.M):
            if command.startswith("$ redis-cli") and not wanted:
                continue  # the prompts below are its own
            if command.startswith(PROMPT):
                done = subprocess.run(["redis-cli", "-3", "--no-raw", "-p", str(self.ports)], check=False, text=True,
                                      input=command[len(PROMPT):] + "\n", capture_output=True, timeout=DEADLINE_S)
            else:
                done = subprocess.run(["bash", "-c", self.text(command[2:])], cwd=self.folder, env=self.environment,
                                      check=False, text=True, capture_output=True, timeout=DEADLINE_S)
            roughly = snippet.note == "roughly"
            assert plain(done.stdout + done.stderr, roughly) == plain(wanted, roughly), (snippet.place, command)

    def end(self):
        """Ends what the programs left running: all of it is in their sessions."""
        left = [int(pid) for pid in os.listdir("/proc") if pid.isdigit() and self.is_ours(int(pid))]
        for sig in (signal.SIGTERM, signal.SIGKILL):
            for pid in filter(process_alive, left):
                os.kill(pid, sig)
            if sig == signal.SIGTERM and left:
                try:
                    wait_for("the page's processes have ended", lambda: not any(map(process_alive, left)))
                except TimeoutError:
                    pass

    def is_ours(self, pid):
        try:
            return os.getsid(pid) in self.sessions
        except ProcessLookupError:
            return False


def free_ports(begin):
    """Three in a row."""
    return next(port for port in range(begin, first_port(9140) + 98) if all(map(port_free, range(port, port + 3))))


def test_every_snippet_has_a_runner():
    for document in doc_tables.DOCUMENTS:
        for snippet in doc_tables.snippets(document):
            assert snippet.why_not or snippet.language in (*RUNNERS, "console"), snippet.place


def needs_postgresql(document):
    return any("psycopg" in snippet.body for snippet in doc_tables.snippets(document))


def is_slow(document):
    return document in ("docs/clients.md", "docs/operations.md") or needs_postgresql(document)


@pytest.mark.parametrize("document", [
    pytest.param(document, marks=[pytest.mark.slow] if is_slow(document) else [])
    for document in doc_tables.DOCUMENTS if any(not snippet.why_not for snippet in doc_tables.snippets(document))])
def test_snippets(document, tmp_path, request):
    page = Page(tmp_path)
    if needs_postgresql(document):
        page.use_postgresql(request.getfixturevalue("postgresql"))
    own_nodes = OWN_NODES in doc_tables.read(document)
    node = Node(tmp_path / "data", page.ports, {"http.address": f"127.0.0.1:{page.http_port}"},
                wait=None if own_nodes else True)
    try:
        for snippet in doc_tables.snippets(document):
            why_not = snippet.why_not or page.lacks_library(snippet.language)
            if why_not:
                print(f"{snippet.place}: not run: {why_not}")
            elif snippet.language == "console":
                page.console(snippet)
            else:
                page.run(snippet)
    finally:
        page.end()
        node.kill()


@pytest.mark.slow
def test_the_projection_counts_once(tmp_path, postgresql):  # noqa: F811
    """The first program of docs/groups.md. Its workers are killed, or so slow that others get their events, too."""
    page, chance = Page(tmp_path), random.Random(1)
    page.use_postgresql(postgresql)
    program = page.text(next(s.body for s in doc_tables.snippets("docs/groups.md") if "psycopg" in s.body))
    workers, rounds = [], []

    def has_printed(output):
        """Another worker may take all that waits, so more is added until this one gets some."""
        with node.client() as client:
            rounds.append(client.pipeline(
                ("XADD", f"order-{chance.randrange(20)}", "*", "event_name", "ItemAdded",
                 "payload", json.dumps({"item": item, "qty": 1})) for item in ["tea", "rice"] * 50))
        return output.stat().st_size > 0

    def begin():
        """Returns when it has handled an event."""
        output = tmp_path / f"worker-{len(workers)}"
        with open(output, "wb") as file:
            workers.append(subprocess.Popen([sys.executable, "-u", "-c", program], env=page.environment, stdout=file))
        wait_for("the worker has handled an event", lambda: has_printed(output), every=0.25)
        return workers[-1]

    with Node(tmp_path / "data", page.ports, {"groups.lease_ms": 100}) as node, node.client() as client:
        try:
            begin().kill()
            slow = begin()
            slow.send_signal(signal.SIGSTOP)
            Group(client, "$ce-order", "sales").read("dead")
            client.ok("XGROUP", "SETID", "$ce-order", "sales", 0)  # as if no acknowledgement had arrived
            slow.send_signal(signal.SIGCONT)
            begin()
            group = Group(client, "$ce-order", "sales")
            wait_for("all is counted", lambda: group.info()["lag"] == group.info()["pending"] == 0)
        finally:
            for worker in workers:
                worker.kill()
                worker.wait()
    sold = subprocess.run([*postgresql, "-c", "SELECT * FROM sales ORDER BY item"], capture_output=True, check=True)
    assert sold.stdout.decode() == f"rice|{50 * len(rounds)}\ntea|{50 * len(rounds)}\n"
