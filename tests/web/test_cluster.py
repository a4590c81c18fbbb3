"""Tests the console's screen Cluster in a browser, while nodes join, leave and fail, get zones, and split their
buckets. `findings` lists violations of accessibility, and a Gate holds a split up until it is opened.

A bucket is a Raft group, of which a store has 4. `cluster add` opens a single node for others. During a split, the new
buckets' processes are called staged-N, and afterwards bucketd-N. A test passes if each text that it waits for
appears."""

import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

from browser import PICTURES, findings, go, picture
from conftest import next_port
from support.node import Node
from support.splits import Gate, splitting

EVENTS, EVENT_BYTES = 640, 65536
# At this rate, copying the 40 MiB of events to the second node would take over a minute.
SLOW = {"cluster.copy_bytes_per_s": "512KiB", "segment.size_bytes": "1MiB"}


def test_nodes_come_and_go(start: Callable[..., Any], open_page: Callable[..., Any]) -> None:
    address = f"127.0.0.1:{next_port()}"
    nodes = [start({"network.cluster_address": address} | SLOW)]
    first = nodes[0]

    def join() -> None:
        config = {
            "node.index": len(nodes),
            "network.peers": address,
            "network.cluster_address": f"127.0.0.1:{next_port()}",
            "cluster.secret_file": os.path.join(first.dir, "secret"),
        }
        nodes.append(Node(f"{first.dir}{len(nodes)}", next_port(), config, wait=False))

    def shows(index: int, text: str) -> None:
        page.locator("tr", has_text=f"Node {index}").get_by_text(text).wait_for()

    with first.client() as client:
        for number in range(EVENTS):
            client.ok("EAPPEND", f"order-{number}", "Scanned", "PAYLOAD", os.urandom(EVENT_BYTES))
    page = open_page(first.url)
    go(page, "cluster")
    try:
        page.get_by_text("shows how to start the next one").wait_for()
        first.cli("cluster", "add", "-d", first.dir)
        join()
        shows(1, "joining")
        page.get_by_text(re.compile(r"4 replicas are being built: .+ of 4[0-9.]+ MiB done, about .+ left")).wait_for()
        page.locator(".cell.comes[title*='being copied']").first.wait_for()
        assert findings(page, None) == []

        first.stop()
        del first.config["cluster.copy_bytes_per_s"]
        first.start()
        page.get_by_text("The second node has no vote").wait_for()
        join()
        join()
        page.get_by_text("4 nodes share 4 buckets").wait_for()
        first.cli("cluster", "remove", "1", "-d", first.dir)
        shows(1, "removed: it may be stopped")
        nodes[2].kill()
        shows(2, "unreachable for")
        nodes[1].stop()
        page.locator("tr", has_text="Node 1").wait_for(state="detached")
    finally:
        for node in nodes:
            node.kill()


def test_zones(start: Callable[..., Any], open_page: Callable[..., Any]) -> None:
    addresses = [f"127.0.0.1:{next_port()}" for _ in range(4)]
    shared = {"network.peers": ",".join(addresses), "cluster.secret": "x" * 16, "cluster.leader_zone": "eu-1a"}
    nodes = [
        start(shared | {"node.index": i, "network.cluster_address": addresses[i], "node.zone": zone}, wait=False)
        for i, zone in enumerate(["eu-1a", "eu-1b", "", "eu-1a"])
    ]
    try:
        nodes[0].wait_ready()
        page = open_page(nodes[0].url)
        go(page, "cluster")
        page.get_by_text("Note: node 2 has no zone").wait_for()
        assert findings(page, None) == []
        nodes[2].stop()
        nodes[2].config["node.zone"] = "eu-1c"
        nodes[2].start()
        page.get_by_text("eu-1c", exact=True).wait_for()
        page.wait_for_function("() => !document.querySelector('.advice')")
        rows = page.get_by_role("region", name="Nodes and their buckets").locator("tbody tr").all_inner_texts()
        shown = [re.findall(r"Node \d|eu-1.|preferred", row) for row in rows]
        preferred = ["eu-1a", "preferred"]
        assert shown == [["Node 0", *preferred], ["Node 3", *preferred], ["Node 1", "eu-1b"], ["Node 2", "eu-1c"]]
        if PICTURES:
            nodes[0].cli("cluster", "status", "--wait", "-d", nodes[0].dir)
            page.reload()
            page.get_by_text("eu-1c", exact=True).wait_for()
            for scheme in "light", "dark":
                page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
                picture(page, f"cluster-{scheme}")
    finally:
        for node in nodes:
            node.kill()


def test_a_split_shows_its_progress(start: Callable[..., Any], open_page: Callable[..., Any], tmp_path: Path) -> None:
    gate = Gate(tmp_path / "gate", parents=4)
    node = start(build=gate.build)
    page = open_page(node.url)
    go(page, "cluster")
    with splitting(node, 8):
        page.get_by_text("4 buckets are being split into 8").wait_for()
        page.get_by_label("Split progress").wait_for()
        page.locator("tr", has_text="staged-7").wait_for()
        assert findings(page, None) == []
        gate.open()
        page.locator("tr", has_text="bucketd-7").wait_for()
        page.get_by_label("Split progress").wait_for(state="detached")


def test_a_list_that_a_split_interrupts_says_so(start, open_page):
    node = start({"bucket.count": 1})
    with node.client() as client:
        for number in range(500):
            client.ok("EAPPEND", f"order-{number}", "OrderPlaced")
    page = open_page(node.url)
    go(page, "streams")
    more = page.locator("button:text-is('More')")
    more.wait_for()
    node.cli("cluster", "buckets", "2", "-d", node.dir)
    more.click()
    page.wait_for_selector("[role=alert]:text-is('The store has more buckets now: reload the page.')")
