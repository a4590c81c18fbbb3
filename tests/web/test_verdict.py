"""Tests in a browser the console's verdict, the headline that says "All is well." or names the problems, when a node or
a consumer group is in trouble.

A parked event is one that its group has given up on, which `park_orders` makes. A bucket is a shard with its own
process and log. netd is the node's network process, which reads the users file anew when it is restarted. The archive
is the continuous backup, whose failure is only advice. `findings` lists violations of accessibility."""

import json
import os

from browser import findings, go, log_in
from conftest import next_port
from sample_events import park_orders
from support.cluster import unstarted_cluster
from support.groups import Group
from support.node import build_dir, wait_for
from support.wrapper import wrapped_build


def test_parked_events_and_groups_without_a_worker(start, open_page):
    def age_consumers(route):
        """As if their last reads were five minutes ago."""
        if route.request.post_data_json[0][:2] != ["XINFO", "CONSUMERS"]:
            return route.continue_()
        replies = route.fetch().json()
        for consumer in (consumer for reply in replies for consumer in reply):
            consumer[consumer.index("idle") + 1] += 300_000
        return route.fulfill(content_type="application/json", body=json.dumps(replies))

    with start({"groups.lease_ms": 3600000}) as node, node.client() as client:
        park_orders(Group(client, "$ce-order", "billing").create(), 17)
        client.pipeline([("XADD", "mails", "*", "to", "ann@example.org")] * 3)
        Group(client, "mails", "senders").create().read("mailer", "COUNT", 1)
        page = open_page(node.url)
        page.wait_for_selector("text=The group billing on $ce-order has 1 parked event")
        assert page.inner_text("h1") == "1 problem."
        go(page, "groups")
        senders = page.locator("tr", has_text="senders")
        senders.locator(".sign.good").wait_for()
        page.route("**/api/run", age_consumers)
        senders.locator(".sign.soon").wait_for()
        page.wait_for_selector("text=senders has had no active worker for 5 minutes.")
        assert findings(page, None) == []
        page.unroute_all(behavior="wait")
        senders.locator(".sign.good").wait_for()


def test_no_connection_is_left(start, open_page):
    with start({"bucket.count": 1, "network.max_clients": 2}) as node, node.client(), node.client():
        page = open_page(node.url)
        page.wait_for_selector("h1:text(\"New clients can't use this node.\")")
        page.wait_for_selector("li:has-text('network.max_clients is reached')")
        assert page.locator(".verdict li").count() == 1


def test_nobody_can_log_in(start, open_page, tmp_path):
    users = tmp_path / "users"
    users.write_text("user default on nopass ~* +@all\n")
    users.chmod(0o600)
    with start({"bucket.count": 1, "network.users_file": users}) as node:
        users.write_text("user default off\n")
        node.wait_child_replaced("netd", node.kill_child("netd"))
        page = open_page(node.url)
        wait_for("the node isn't ready", lambda: "nobody can log in" in node.status()["waits_for"], every=0.05)
        log_in(page, "default", "any")
        page.wait_for_selector("text=This node isn't ready: nobody can log in.")


def test_a_full_disk(start, open_page, tmp_path):
    """A limit on the size of the bucket's files stands in for the full disk."""
    real = os.path.abspath(build_dir())
    build = wrapped_build(real, tmp_path / "build", 'trap "" XFSZ\nulimit -f 4096\nexec "$REAL" "$@"\n')
    (build / "webd").symlink_to(os.path.join(real, "webd"))
    with start({"bucket.count": 1, "segment.size_bytes": 4 << 20}, build=str(build)) as node, node.client() as client:
        client.pipeline([("EAPPEND", "s", "E", "PAYLOAD", os.urandom(60000))] * 50)
        page = open_page(node.url)
        page.wait_for_selector("h1:text('No bucket accepts appends.')")
        page.wait_for_selector("li:has-text('the disk is full')")


def test_the_archive_and_its_trouble(start, open_page, tmp_path):
    with start({"archive.url": tmp_path / "archive", "archive.interval_ms": 100}) as node, node.client() as client:
        client.ok("EAPPEND", "order-1", "Placed")
        page = open_page(node.url)
        page.wait_for_selector("dd:has-text('events up to')")
        page.wait_for_selector("dt:has-text('Recovery point') + dd:has-text(' old')")
        (tmp_path / "archive").rename(tmp_path / "unmounted")
        client.ok("EAPPEND", "order-1", "Paid")
        page.wait_for_selector(".advice:has-text(\"Archive: node 0: can't write to\")")
        assert page.inner_text("h1") == "All is well." and findings(page, None) == []


def test_a_node_without_a_replica(start, open_page):
    nodes = [node.start(wait=False) for node in unstarted_cluster(start, next_port, 2, {"replication.factor": 1})]
    empty, = (node for node in nodes if node.wait_ready() and 0 not in node.children())
    page = open_page(empty.url)
    page.wait_for_selector("h1:text('All is well.')")
    page.wait_for_selector("text=this node holds no replica")
    assert page.locator("text=Append your first event").count() == 0
    assert findings(page, None) == []
