"""Appends sample events for the web console's tests. A parked event is one that its consumer group has given up on."""

import json

from support.groups import Group


def append(client, stream, name, payload, tags=""):
    payload = payload if isinstance(payload, (bytes, str)) else json.dumps(payload)
    return client.ok("EAPPEND", stream, name, "PAYLOAD", payload, "TAGS", tags)


def park_orders(group: Group, *orders: int) -> list[str]:
    """Parks an event of each order, and appends a second one that waits behind it. Returns the parked ids."""
    parked = []
    for number in orders:
        payment = json.dumps({"amount": -number, "currency": "EUR"})
        group.client.ok("EAPPEND", f"order-{number}", "OrderPaid", "PAYLOAD", payment)
        [(id, _)] = group.read("worker-1")
        group.nack("FATAL", id)
        group.client.ok("EAPPEND", f"order-{number}", "OrderShipped")
        parked.append(id)
    return parked
