"""Checks that the public interface of each release still exists. The interface is a list of facts, one a line:
commands, options, configuration keys, metrics ("figures"), routes, errors, exit codes, fields of JSON, and what deploy/
promises.

A program tells most of them itself; the list of a released version lies in its folder (interface.txt). What
a list says must stay true. More may come."""

import http.client
import json
import os
import re
import subprocess
import tempfile
from collections.abc import Iterable, Iterator
from typing import Any

import yaml
from doc_tables import rows
from support import resp
from support.groups import Group, overview
from support.node import Node, wait_for
from support.report import Result
from support.timing import DEADLINE_S

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
ROUTES = [
    "GET /",
    "GET /metrics",
    "GET /healthz",
    "GET /readyz",
    "GET /writez",
    "GET /api/watch",
    "GET /api/figures",
    'GET /api/follow?run=["ESUB","s"]',
    "POST /api/login {}",
    'POST /api/run ["PING"]',
    "POST /api/logout {}",
]
# Command lines with their exit codes; DIR: a node's directory, NONE: one that doesn't exist.
WITHOUT_NODE = [
    "--version",
    "--help",
    "--no-such-option",
    "status -d NONE",
    "stop -d NONE",
    "run -d NONE PING",
    "metrics -d NONE",
    "cluster status -d NONE",
    "restart netd -d NONE",
    "cluster add -d NONE",
    "cluster remove 1 -d NONE",
    "streams -d NONE",
    "find --text a -d NONE",
    "deletions -d NONE",
    "backup NONE/b -d NONE",
    "restore NONE -d NONE/d",
    "verify NONE",
    "dump NONE",
    "config show",
    "--check-config",
    "--check-config -c NONE",
]
WITH_NODE = [
    "status -d DIR",
    "cluster status -d DIR",
    "metrics -d DIR",
    "run -d DIR PING",
    "run -d DIR NO-SUCH-COMMAND",
    "tail -d DIR --all --from start --no-follow",
    "streams -d DIR",
    "events -d DIR",
    "find --text a -d DIR",
    "deletions -d DIR",
    "cluster remove 7 -d DIR",
    "verify DIR",
    "dump DIR/meta.json",
    "backup DIR.b -d DIR",
    "restart bucket 0 -d DIR",
    "restart netd -d DIR",
    "stop -d DIR",
]
JSON_OF = [
    "status --json -d DIR",
    "cluster status --json -d DIR",
    "metrics --json -d DIR",
    "streams --json -d DIR",
    "events --json -d DIR",
    "find --text a --json -d DIR",
    "deletions --json -d DIR",
    "verify --json DIR",
    "tail -d DIR --all --from start --no-follow --json",
]


def facts(source: str, build: str, port: int) -> Iterator[str]:
    """Yields the facts of the program in `build`, which was built from `source`."""
    program = os.path.join(build, "supervisor", "sierradb")
    with tempfile.TemporaryDirectory(prefix="sierradb-facts-") as folder:
        yield from command_line(program)
        yield from configuration(program, folder)
        yield from exits(program, WITHOUT_NODE, folder)
        config = {"http.address": f"127.0.0.1:{port + 1}", "deletion.streams": "erased"}
        with Node(os.path.join(folder, "d"), port, config, build) as node:
            with node.client() as client:
                client.ok("EAPPEND", "s", "Stored", "PAYLOAD", '{"a":1}')
                client.ok("XADD", "erased", "*", "event_name", "Stored")
                client.ok("XDEL", "erased", "0-1")
                Group(client, "s").create().read("c")
                yield from commands(client)
            # The supervisor asks its five processes, the network process and four buckets, for their counters once a
            # second.
            wait_for("all counters", lambda: run(program, f"status --json -d {node.dir}").stdout.count('"stats"') == 5)
            yield from figures(run(program, f"metrics -d {node.dir}").stdout)
            yield from routes(port + 1)
            for words in JSON_OF:
                for line in json_lines(run(program, words.replace("DIR", node.dir)).stdout):
                    yield from (f"json of {words.split(' -')[0]}: {path}" for path in paths(line))
            yield from exits(program, WITH_NODE, node.dir)
    yield from errors(source)
    yield from files(source)


def run(program: str, words: str, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [program, *words.split()],
        env=environment,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        stdin=subprocess.DEVNULL,
        check=False,
    )


# --- The command line ---


def command_line(program: str) -> Iterator[str]:
    text = run(program, "--help").stdout
    yield from options("", text)
    names = re.findall(r"^  sierradb ((?:[a-z]+ ?)+)", text.partition("Options:")[0], re.MULTILINE)
    for name in map(str.strip, names):
        yield f"operator: sierradb {name}"
        yield from options(f" {name}", run(program, f"{name} --help").stdout)
    yield from (
        f"operator: sierradb --print {what}"
        for what in ("man", "bash", "zsh")
        if run(program, f"--print {what}").returncode == 0
    )


def options(command: str, text: str) -> Iterator[str]:
    """Yields the options in a help text, whose lines look like `-c, --config FILE  configuration file`."""
    for letter, name, value in re.findall(r"^ +(?:(-\w), )?--([\w-]+)(?: (\S+))?(?:  |$)", text, re.MULTILINE):
        takes = f" {value}" if "|" in value else " VALUE" if value else ""
        yield f"operator: sierradb{command} --{name}{takes}"
        if letter:
            yield f"operator: sierradb{command} {letter}{takes}"


def exits(program: str, lines: Iterable[str], folder: str) -> Iterator[str]:
    for words in lines:
        done = run(program, words.replace("DIR", folder).replace("NONE", os.path.join(folder, "none")))
        yield f"exit code {done.returncode}: sierradb {words}"


# --- Configuration ---


def configuration(program: str, folder: str) -> Iterator[str]:
    """Yields each key's default, and shows that it can be set from the environment and from a file."""
    environment = {}
    for key, value, _, _ in shown(run(program, "config show").stdout):
        environment["SIERRADB_" + key.replace(".", "_").upper()] = "" if value in ('""', "[]") else value
    for key, _, default, origin in shown(run(program, "config show", **environment).stdout):
        yield f"key: {key}, default {default}, {origin}"
    path = os.path.join(folder, "full.yaml")
    with open(path, "w", encoding="utf-8") as file:
        file.write(run(program, "--check-config").stdout)
    for key, _, _, origin in shown(run(program, f"config show -c {path}").stdout):
        yield f"key: {key}, from {'a file' if path in origin else origin}"


def shown(text: str) -> list[list[str]]:
    """Parses the table of `config show` into rows of key, value, default and origin."""
    return [line.split(None, 3) for line in text.splitlines()[1:]]


# --- What a node answers ---


def commands(client: resp.Client) -> Iterator[str]:
    for name, _, flags, first, last, step, *_ in client.ok("COMMAND"):
        name = name.decode().upper()
        yield f"command: {name}, keys {first} {last} {step}"
        yield from (f"command: {name}, {flag.decode()}" for flag in flags)
    for line in client.ok("HELP"):
        name, _, syntax = line.decode().partition(" - ")[0].partition(" ")
        yield from (f"command: {name} takes {word}" for word in re.findall(r"\b[A-Z][A-Z_-]*[A-Z]\b", syntax))
        for word, values in re.findall(r"([A-Z][A-Z_-]+) ((?:[a-z]+\|)+[a-zN]+)(?![\w|])", syntax):
            yield from (f"command: {name} takes {word} {value}" for value in values.split("|"))
    info = client.ok("INFO").decode()
    yield from (f"command: INFO tells {name}" for name in re.findall(r"^(\w+):", info, re.MULTILINE))
    yield from (f"command: HELLO tells {name.decode()}" for name, _ in client.ok("HELLO", "3"))
    yield from (f"command: INFO tells of a group {name}" for name in overview(client)[b"s", b"g"])
    for words in ["STREAM", "s"], ["GROUPS", "s"], ["CONSUMERS", "s", "g"]:
        reply = client.ok("XINFO", *words)
        names = (reply if isinstance(reply, resp.Map) else reply[0]).keys()
        yield from (f"command: XINFO {words[0]} tells {name.decode()}" for name in names)
    event = client.ok("ESCAN", "s", "-", "+")["events"][0]
    for name, _ in event:
        assert client.ok("ESCAN", "s", "-", "+", "FIELDS", "1", name)["events"] == [[event[name]]]
        yield f"command: events have {name.decode()}"


def figures(text: str) -> Iterator[str]:
    """Yields the metrics' types, and the labels of those that have values."""
    yield from (f"figure: {name}, {kind}" for name, kind in re.findall(r"^# TYPE (\w+) (\w+)", text, re.MULTILINE))
    yield from (f"figure: {name}, label {label}" for name, label in re.findall(r"^(\w+){(\w+)=", text, re.MULTILINE))


def routes(port: int) -> Iterator[str]:
    for route in ROUTES:
        method, path, *body = route.split(" ")
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_S)
        connection.request(
            method,
            path.replace('"', "%22"),
            body[0] if body else None,
            {"Content-Type": "application/json"} if body else {},
        )
        answer = connection.getresponse()
        yield f"route: {method} {path}: {answer.status}, {answer.headers['Content-Type']}"
        connection.close()


def json_lines(text: str) -> list[Any]:
    """One value, or one in each line."""
    try:
        return [json.loads(text)]
    except json.JSONDecodeError:
        return [json.loads(line) for line in text.splitlines()]


def paths(value: Any, where: str = "") -> Iterator[str]:
    """Yields the dotted path of each field in a JSON value."""
    if isinstance(value, list):
        for item in value:
            yield from paths(item, where + "[]")
    elif isinstance(value, dict):
        for name, item in value.items():
            yield f"{where}.{name}".lstrip(".")
            yield from paths(item, f"{where}.{name}")


# --- What stands in files ---


def errors(source: str) -> Iterator[str]:
    """Yields the errors with their numbers, which travel between nodes. A row of err.def has an error's name, its code
    for clients, and its class, which says whether a retry is safe."""
    with open(os.path.join(source, "common", "err.def"), encoding="utf-8") as file:
        for number, (_, row) in enumerate(rows(file.read(), "ERR")):
            yield f"error: {number} {row[0]}, -{row[1]}, {row[2]}"


def files(source: str) -> Iterator[str]:
    """deploy/: what people start, mount, set and have running."""
    deploy = os.path.join(source, "deploy")
    for name in sorted(os.listdir(deploy)):
        if name.endswith((".py", ".sh", ".txt")) or os.path.isdir(os.path.join(deploy, name)):
            continue  # parts of the others
        yield f"deploy: {name}"
        with open(os.path.join(deploy, name), encoding="utf-8") as file:
            text = file.read()
        yield from (f"deploy: {name} has ${{{variable}}}" for variable in re.findall(r"\${(SIERRADB_\w+:-\w*)}", text))
        yield from (f"deploy: {name} has alert {alert}" for alert in re.findall(r"- alert: (\w+)", text))
        if name == "Dockerfile":
            yield from (
                f"deploy: {name} has {line}"
                for line in re.findall(r"^(?:ENV|VOLUME|EXPOSE|USER|STOPSIGNAL|ENTRYPOINT) .*", text, re.MULTILINE)
            )
        elif name.startswith("docker-compose"):
            yield from compose(name, yaml.safe_load(text))
        elif name == "kubernetes.yaml":
            yield from (f"deploy: {name} has {fact}" for part in yaml.safe_load_all(text) for fact in kubernetes(part))


def compose(name: str, parts: dict[str, Any]) -> Iterator[str]:
    """Another name of a volume or a place where it is mounted would be an empty data directory."""
    yield from (f"deploy: {name} has volume {volume}" for volume in parts["volumes"])
    for service, what in parts["services"].items():
        yield f"deploy: {name} has service {service}"
        yield from (f"deploy: {name}, {service} has {use}" for use in [*what.get("ports", []), *what["volumes"]])


def kubernetes(part: dict[str, Any]) -> Iterator[str]:
    """`kubectl apply` can't change these parts of a StatefulSet: the upgrade would be refused."""
    what = f"{part['kind']} {part['metadata']['name']}"
    yield what
    spec = part["spec"]
    yield from (f"{what} port {port['name']} {port['port']}" for port in spec.get("ports", []))
    if part["kind"] == "StatefulSet":
        for name in "serviceName", "podManagementPolicy", "selector", "volumeClaimTemplates":
            yield f"{what} {name} {json.dumps(spec[name], sort_keys=True)}"
        container = spec["template"]["spec"]["containers"][0]
        yield from (f"{what} variable {variable['name']}" for variable in container["env"])
        yield from (f"{what} mount {mount['name']} {mount['mountPath']}" for mount in container["volumeMounts"])


# --- The lists ---


def stable(lines: Iterable[str]) -> list[str]:
    """Returns each fact once, without what differs from run to run."""
    return sorted({re.sub(r"(bucket)_?\d+", r"\1N", line) for line in lines})


def check(build: str, port: int, result: Result) -> None:
    """Checks that each fact of each release is still true."""
    now = set(stable(facts(ROOT, build, port)))
    for version in sorted(os.listdir(HERE)):
        path = os.path.join(HERE, version, "interface.txt")
        if not os.path.exists(path):
            continue
        with open(path, encoding="utf-8") as file:
            lines = file.read().splitlines()
        for kind in sorted({line.partition(":")[0] for line in lines}):
            gone = [line for line in lines if line.startswith(kind + ":") and line not in now]
            result.expect(not gone, "\n    ".join([f"{version} had this, and it is gone or another:", *gone]))
        print(f"{version}/interface: {len(lines)} facts, {len(now)} today", flush=True)


def write(source: str, build: str, port: int, folder: str) -> None:
    with open(os.path.join(folder, "interface.txt"), "w", encoding="utf-8") as file:
        file.writelines(line + "\n" for line in stable(facts(source, build, port)))
