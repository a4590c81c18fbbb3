"""Tests that the ACL line in docs/reference/libraries.md allows all that the Python library needs, and no other stream.

That line defines the user `shop`, who works with the streams `order-*`. The test appends, decides with a snapshot, runs
a worker, erases and projects as that user. `decide` runs a function that reads and returns the events to append, and
retries it after a conflict. `view.fold` computes a stream's state, and keeps snapshots of it in a stream `folded-...`.
`$ce-order` is the key of all streams `order-*`, and `$all` that of all events."""

import re
from collections.abc import Callable
from pathlib import Path

import doc_tables
import pytest
from sierradb import Client, Erasure, Group, NewEvent, Query, RefusedError, Snapshots
from support.node import Node
from support.timing import DEADLINE_S


@pytest.mark.slow
def test_the_user_of_a_library(start: Callable[..., Node], tmp_path: Path) -> None:
    [line] = re.findall(r"^user shop .*\n", doc_tables.read("docs/reference/libraries.md"), re.M)
    users = tmp_path / "users"
    users.write_text(line)
    users.chmod(0o600)
    node = start({"bucket.count": 1, "network.password": "right", "network.users_file": users,
                  "deletion.streams": "*", "deletion.within_ms": 2000}, password="right")

    def bill(view):
        assert not view.read(Query("order-17", types=["Billed"], match=["order-*"]))
        total = view.fold("order-17", 0, lambda total, event: total + event.data, Snapshots(int, every=2, schema=1))
        return NewEvent("order-17", "Billed", total)

    def follow_up(view, event):
        return NewEvent("order-18", "Placed") if event.type == "Billed" else None

    with Client(f"redis://shop:secret@127.0.0.1:{node.port}", timeout=DEADLINE_S) as db:
        db.append(*[NewEvent("order-17", "ItemAdded", 2)] * 3)
        assert db.decide(bill, "bill 1", scope="order-17").versions == [3]
        assert "folded-" in node.cli("-d", node.dir, "streams").stdout
        db.work(Group("$ce-order", "sales"), follow_up, follow=False)
        assert [event.type for event in db.read("order-18")] == ["Placed"]
        assert db.wait_until_gone(db.erase("order-17"), timeout=DEADLINE_S)
        items = [item for batch in db.project("$ce-order", follow=False, name="report") for item in batch.items]
        assert [item.stream for item in items if isinstance(item, Erasure)] == ["order-17"]
        for key in "person-7", "$all":
            with pytest.raises(RefusedError, match="NOPERM"):
                list(db.read(key))
