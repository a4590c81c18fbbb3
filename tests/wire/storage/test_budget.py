"""Tests that the supervisor divides one budget among the background work of its buckets (common/budget.h)."""

import os

import pytest
from support.node import wait_for

pytestmark = pytest.mark.slow


def add(stream):
    return "XADD", stream, "*", "event_name", "Named", "payload", os.urandom(1000).hex()


def test_the_buckets_share_one_budget_only_while_clients_append(start):
    """A search is one worker in each of the two buckets."""
    node = start({"bucket.count": 2, "log.level": "debug"})
    budget_ppm = len(os.sched_getaffinity(0)) * 250_000
    with node.client() as client:
        client.pipeline([add(f"person-{i}") for i in range(1500)])

        def is_divided(cpu_ppm, *commands):
            client.pipeline([("EFIND", 0, "TEXT", "nothing has this"), *commands])
            return f"budget.divided cpu_ppm={cpu_ppm}\n" in node.log_text()

        wait_for("no limit", lambda: is_divided(0))
        wait_for("half of the budget", lambda: is_divided(budget_ppm // 2, add("client")))
