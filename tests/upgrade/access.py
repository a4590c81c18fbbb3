"""Checks that an upgrade changes neither the meaning of a configuration nor who can log in.

A released version and today's program both read the release's example files, and must show the same settings. Both then
run one data directory in turn, under each kind of password protection. Each login attempt, by RESP or in the console,
must have the same outcome. Without a password, only the command after it must."""

import http.client
import itertools
import json
import os
import re
import socket
import tempfile
from collections.abc import Iterator
from typing import Any

import yaml
from interface import run, shown
from released import Release
from support import resp
from support.addresses import beside_loopback
from support.node import Node, wait_for
from support.report import Result
from support.timing import DEADLINE_S

PASSWORD = "the right one"
# Where the examples expect files of secrets.
SECRETS = re.compile(r"^/(secret|etc/sierradb)/")
PROTECTION: dict[str, dict[str, Any]] = {
    "no password": {},
    "no password, not protected": {"network.protected": False},
    "a password": {"network.password": PASSWORD},
    "a password of the node's own": {"network.make_password": True},
}
ATTEMPTS = [
    ["PING"],
    ["AUTH", PASSWORD],
    ["AUTH", "default", PASSWORD],
    ["AUTH", "wrong"],
    ["AUTH", "somebody", PASSWORD],
    ["HELLO", "3"],
    ["HELLO", "3", "AUTH", "default", PASSWORD],
    ["HELLO", "2", "AUTH", "default", "wrong"],
]
LOGINS = [
    {"user": "default", "password": PASSWORD},
    {"user": "default", "password": "wrong"},
    {"user": "somebody", "password": PASSWORD},
    {"password": PASSWORD},
]


# --- Example files ---


def environments(deploy: str, secrets: str) -> Iterator[tuple[str, dict[str, str]]]:
    """Yields the environment of each container in the examples. `secrets` replaces their folders of secrets."""

    def filled(variables: dict[str, Any]) -> dict[str, str]:
        texts = {name: re.sub(r"\$\{\w+:-(.*)\}", r"\1", str(value)) for name, value in variables.items()}
        return {name: SECRETS.sub(secrets + "/", text) for name, text in texts.items()}

    for name in "docker-compose.single.yml", "docker-compose.yml":
        with open(os.path.join(deploy, name), encoding="utf-8") as file:
            services = yaml.safe_load(file)["services"]
        for service, about in services.items():
            yield f"{name}, {service}", filled(about.get("environment", {}))
    with open(os.path.join(deploy, "kubernetes.yaml"), encoding="utf-8") as file:
        pods = next(part for part in yaml.safe_load_all(file) if part["kind"] == "StatefulSet")["spec"]["template"]
    variables = pods["spec"]["containers"][0]["env"]
    yield "kubernetes.yaml", filled({each["name"]: each.get("value", "1") for each in variables})


def check_files(old: str, build: str, result: Result) -> None:
    """Checks that each key has the value that it had, from the same source. `shown` parses the output of `config show`
    into rows of key, value, default and source, where "-" is the source of a default."""
    programs = [os.path.join(folder, "supervisor", "sierradb") for folder in (old, build)]
    deploy = os.path.join(os.path.dirname(old), "source", "deploy")
    with tempfile.TemporaryDirectory(prefix="sierradb-secrets-") as secrets:
        for name in "cluster", "secret", "password":
            with open(os.open(os.path.join(secrets, name), os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
                file.write("0123456789abcdef")
        examples = [("sierradb.example.yaml", {}, f" -c {deploy}/sierradb.example.yaml")]
        examples += [(name, variables, "") for name, variables in environments(deploy, secrets)]
        for name, variables, words in examples:
            before, now = ([run(program, text + words, **variables) for text in ("config show", "--check-config")]
                           for program in programs)
            # The size of a cache that nobody has set depends on the machine.
            gone = [row for row in shown(before[0].stdout)
                    if row not in shown(now[0].stdout) and not (row[0].startswith("cache.") and row[3] == "-")]
            result.expect(shown(before[0].stdout) and not gone, f"the released {name} means something else: {gone}")
            codes = [done.returncode for done in before], [done.returncode for done in now]
            result.expect(codes == ([0, 0], [0, 0]), f"the released {name} is refused: {codes} {now[1].stderr}")
    print(f"access: {len(examples)} example files and environments", flush=True)


# --- Logins ---


def outcome(reply: Any) -> str:
    return reply.code if isinstance(reply, resp.Error) else "done"


def attempts(node: Node) -> dict[str, str]:
    """Returns the outcome of each login attempt, and of a command after it. Where no password is needed, only the
    command counts: today's version takes any login there, as Redis does."""
    found = {}

    def right(text: str) -> str:
        return node.password if node.password and text == PASSWORD else text

    for source in filter(None, ("127.0.0.1", beside_loopback())):
        where = "this machine" if source == "127.0.0.1" else "another machine"
        for words in ATTEMPTS:
            with resp.Client(node.port, None, source=source) as client:
                replies = [client.cmd(*map(right, words)), client.cmd("XLEN", "s")]
            found[f"{where}: {' '.join(words)}"] = " ".join(map(outcome, replies if node.password else replies[1:]))
        for login in LOGINS if node.password else []:
            body = json.dumps({name: right(text) for name, text in login.items()})
            connection = http.client.HTTPConnection("127.0.0.1", node.port + 1, timeout=DEADLINE_S,
                                                    source_address=(source, 0))
            connection.request("POST", "/api/login", body, {"Content-Type": "application/json"})
            found[f"{where}: console, {json.dumps(login)}"] = str(connection.getresponse().status)
            connection.close()
    return found


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def answers(folder: str, port: int, build: str, protection: dict[str, Any]) -> dict[str, str]:
    """Starts this build on the folder, which the other version uses before or after, and tries all logins."""
    config = {"bucket.count": 1, "http.address": f"127.0.0.1:{port + 1}", **protection}
    with Node(os.path.join(folder, "data"), port, config, build, wait=None) as node:
        node.start(wait=False)
        node.password = protection.get("network.password")
        if "network.make_password" in protection:
            path = os.path.join(node.dir, "password")
            wait_for("a password", lambda: os.path.exists(path))
            with open(path, encoding="ascii") as file:
                node.password = file.read().strip()
        node.wait_ready()
        wait_for("the console", lambda: listens(port + 1))
        return attempts(node)


def check_logins(old: str, build: str, port: int, result: Result) -> None:
    count = 0
    ports = itertools.count(port, 2)  # a killed console may hold its port for a moment
    for name, protection in PROTECTION.items():
        with tempfile.TemporaryDirectory(prefix="sierradb-access-") as folder:
            before, now = (answers(folder, next(ports), version, protection) for version in (old, build))
        count += len(before)
        others = [f"{what}: {was}, now {now[what]}" for what, was in before.items() if now[what] != was]
        result.expect(not others, "\n    ".join([f"{name}: logins of the released version:", *others]))
    print(f"access: {count} logins, each answered by both versions", flush=True)


def check(release: Release, build: str, port: int, result: Result) -> None:
    old = release.build()
    check_files(old, build, result)
    check_logins(old, build, port, result)
