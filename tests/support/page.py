"""Runs the programs of a document, as they are printed there but for the ports.

A page's snippets run one after the other in a shared folder. Where the document shows output, the real output must
equal it once ids, positions and times are masked. Each snippet gets its own session, by which `end` finds the processes
that it has left running."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys

from .node import build_dir, first_port, port_free, process_alive, wait_for
from .timing import DEADLINE_S

# What runs a snippet of a language; {} is its file. A snippet is a fenced block (tests/doc_tables.py): `body` is its
# text, `note` what follows the language, `output` the output that the document shows, or None, and `place` where it is.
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
    """Masks what may differ from run to run: ids, positions and times. `roughly` also masks numbers, spaces and
    paths."""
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
        """Replaces the documents' ports by free ones. 9090 to 9092 are clients' ports, 9190 to 9192 those between
        nodes, 9290 is the console's."""
        text = re.sub(r"\b9290\b", str(self.http_port), text)
        for written, first in ("909", self.ports), ("919", self.node_ports):
            text = re.sub(rf"\b{written}([0-2])\b", lambda match, first=first: str(first + int(match[1])), text)
            text = text.replace(f"{written}$i", f"$(({first} + i))")
        return text

    def use_postgresql(self, psql):
        """Points the page's programs to the server that this command line of psql connects to."""
        for name, option in ("PGHOST", "-h"), ("PGUSER", "-U"), ("PGDATABASE", "-d"):
            self.environment[name] = psql[psql.index(option) + 1]

    def lacks_library(self, language):
        probe = LIBRARIES.get(language)
        if probe is None or (shutil.which(probe[0]) and subprocess.run(
                probe, env=self.environment, capture_output=True, check=False).returncode == 0):
            return None
        return f"no Redis client for {language}"

    def run(self, snippet, may_fail=False, runner=None):
        """Runs a snippet and checks its output. Returns False if it has failed and `may_fail` allows that.

        `runner` takes the place of the language's row in RUNNERS."""
        if name := snippet.note.partition("file: ")[2]:  # the block is the next part of that file
            with open(self.folder / name, "a", encoding="utf-8") as file:
                file.write(self.text(snippet.body))
            return True
        path = self.folder / f"program.{snippet.language}"
        path.write_text(self.text(snippet.body))
        command = [part.format(path) for part in runner or RUNNERS[snippet.language]]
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
            if may_fail and code not in (None, 0):
                return False
            assert code in (None, 0), (snippet.place, "\n".join(printed()))
            assert wanted is None or printed() == wanted, snippet.place
            if code is None:
                process.kill()
                process.wait()
            return True

    def console(self, snippet, compare=True):
        """Runs a transcript: each `$ command` or command at redis-cli's prompt must print the lines below it."""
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
            said = plain(done.stdout + done.stderr, roughly)
            assert not compare or said == plain(wanted, roughly), (snippet.place, command)

    def end(self):
        """Ends what the programs left running: all of it is in their sessions."""
        left = [int(pid) for pid in os.listdir("/proc") if pid.isdigit() and self.is_ours(int(pid))]
        for sig in (signal.SIGTERM, signal.SIGKILL):
            for pid in filter(process_alive, left):
                with contextlib.suppress(ProcessLookupError):  # A node's processes end with their supervisor.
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
    """Returns the first of three free ports in a row."""
    return next(port for port in range(begin, first_port(9140) + 98) if all(map(port_free, range(port, port + 3))))
