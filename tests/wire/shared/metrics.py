"""Reads a node's Prometheus metrics through `sierradb metrics`."""

import re
import subprocess

from support.timing import DEADLINE_S

REASONS = ("node_away", "no_leader", "replica_behind", "process_down", "log_damaged", "disk_full")


def promtool(*args, text=None):
    """Asserts that promtool, which is in Debian's package prometheus, succeeds with these arguments."""
    done = subprocess.run(["promtool", *args], input=text, capture_output=True, text=True, timeout=DEADLINE_S,
                          check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def metrics_text(node):
    return node.cli("metrics", "-d", node.dir).stdout


def metrics_of(node):
    """Returns the samples without their prefix: {"ready": 1.0, 'process_up{process="netd"}': 1.0, ...}"""
    return {name: float(value) for name, value in re.findall(r"^sierradb_(.+) (\S+)$", metrics_text(node), re.M)}


def problems(node):
    """Returns the number of problems for each of REASONS that has any."""
    now = metrics_of(node)
    return {reason: now[name] for reason in REASONS if now.get(name := f'problems{{reason="{reason}"}}')}


def blocked_clients(node):
    with node.client() as client:
        return int(client.ok("INFO", "clients").split(b"blocked_clients:")[1].split(b"\r\n")[0])
