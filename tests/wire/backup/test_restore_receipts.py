"""Tests that after `restore --buckets`, EERASED confirms an erasure's receipt when its content is gone, never earlier.

EERASE returns a receipt, a number that derives from the erasure's index in the log. EERASED returns the receipt up to
which all erased content has left the disks. A restore into more buckets renumbers the log's entries, yet old receipts
must stay valid, and new ones must be higher. A PATIENT node doesn't compact during a test, and an EAGER one does so
within a second. 400 earlier appends give a receipt a higher index than the divided logs have.

A bucket is one log of the store, and a "division" is a restore into more buckets. `restore(...)[0]` is the new node,
not started yet. `wait_gone` waits until `sierradb deletions` reports all erasures as complete."""

import json
from pathlib import Path

import pytest
from shared.backups import ERASABLE, backup, restore
from support.marks import wait_gone
from support.node import wait_for

pytestmark = pytest.mark.slow
PATIENT = ERASABLE | {"segment.compression": False}
EAGER = PATIENT | {"deletion.within_ms": 1000}


def erase(node, secret):
    with node.client() as client:
        version = client.ok("EAPPEND", "person-7", "Named", "PAYLOAD", secret)["stream_version"]
        return client.ok("EERASE", "person-7", "THROUGH", version)["receipt"]


def confirmed(node):
    with node.client() as client:
        return client.ok("EERASED", "person-7")["entry"]


def is_on_disk(node, secret):
    return any(secret.encode() in path.read_bytes() for path in Path(node.dir).rglob("data.evts"))


def wait_confirmed(node, receipt, secret):
    wait_for("the receipt is confirmed", lambda: confirmed(node) >= receipt, every=0.05)
    node.stop()
    assert not is_on_disk(node, secret)


def restored(start, node, folder, count, *options):
    path = backup(node, folder)["path"]
    node.stop()
    return restore(start, path, "--buckets", count, *options, config=PATIENT | {"bucket.count": count})[0]


def eager(node):
    if node.process is not None:
        node.stop()
    node.config |= EAGER
    return node.start()


def patient(node):
    del node.config["deletion.within_ms"]
    return node.start()


@pytest.mark.parametrize("others", [400, 0], ids=["renumbered downwards", "upwards"])
def test_old_and_new_receipts_through_two_divisions(start, tmp_path, others):
    node = start(PATIENT | {"bucket.count": 1})
    with node.client() as client:
        client.pipeline([("EAPPEND", f"order-{number}", "Placed") for number in range(others)])
    receipts = [erase(node, "first secret")]
    for count in 4, 16:
        node = restored(start, node, tmp_path / str(count), count)
        assert is_on_disk(node, "secret")
        wait_confirmed(eager(node), receipts[-1], "secret")
        assert node.verify()[0]
        before = confirmed(patient(node))
        wait_for("the start has reported", lambda node=node: confirmed(node) >= receipts[-1], every=0.05)
        receipts.append(erase(node, f"secret of {count}"))
        assert receipts[-1] > max(before, confirmed(node), *receipts[:-1])
    wait_confirmed(eager(node), receipts[-1], "secret")
    wait_gone(node.start())
    last = json.loads(node.cli("deletions", "--json", "-d", node.dir).stdout.splitlines()[-1])
    assert last["entry"] == receipts[-1]


def test_a_later_restore_to_a_point_in_time_keeps_them(start, tmp_path):
    node = start(PATIENT | {"bucket.count": 1})
    with node.client() as client:
        client.pipeline([("EAPPEND", f"order-{number}", "Placed") for number in range(400)])
        receipt, position = erase(node, "secret"), client.ok("EPOSITION")
    node = restored(start, node, tmp_path / "first", 16).start()
    with node.client() as client:
        client.ok("EAPPEND", "person-7", "LeftOut")
    wait_confirmed(eager(restored(start, node, tmp_path / "second", 16, "--until", int(position))), receipt, "secret")


def test_the_archive_must_have_lost_the_content_too(start, tmp_path):
    node = start(PATIENT | {"bucket.count": 1})
    with node.client() as client:
        client.pipeline([("EAPPEND", f"order-{number}", "Placed") for number in range(400)])
    receipt = erase(node, "secret")
    node = restored(start, node, tmp_path / "backups", 4)
    archive = tmp_path / "archive"
    archive.mkdir()
    node.config |= {"archive.url": archive, "archive.interval_ms": 50, "archive.undo_ms": 0}
    wait_confirmed(eager(node), receipt, "secret")
    assert not is_on_disk(restore(start, archive, config=PATIENT | {"bucket.count": 4})[0], "secret")


def test_a_node_that_has_joined_confirms_them_too(start, next_port, tmp_path):
    node = start(PATIENT | {"bucket.count": 1})
    with node.client() as client:
        client.pipeline([("EAPPEND", f"order-{number}", "Placed") for number in range(400)])
    old, address = erase(node, "secret"), f"127.0.0.1:{next_port()}"
    first = restored(start, node, tmp_path, 2)
    first.config["network.cluster_address"] = address
    first.start().cli("cluster", "add", "-d", first.dir)
    second = start(PATIENT | {"bucket.count": 2, "node.index": 1, "network.peers": address,
                              "network.cluster_address": f"127.0.0.1:{next_port()}",
                              "cluster.secret_file": Path(first.dir, "secret")})
    new = erase(second, "later secret")
    assert new > old and new > confirmed(second)
    eager(first)
    wait_confirmed(eager(second), new, "secret")
    assert not is_on_disk(first, "secret")


def test_a_store_without_erasures_keeps_its_receipts(start, tmp_path):
    """Only a log with erasures gets an offset for its receipts, of 10^12 or more. A trim is no erasure."""
    node = start(PATIENT | {"bucket.count": 1})
    with node.client() as client:
        client.ok("ECOMMIT", "REQUEST", "r", "EVENT", "log", "Noted", "p", "EVENT", "log", "Noted", "p")
        client.ok("XTRIM", "log", "MAXLEN", 1)
    divided = restored(start, node, tmp_path, 4)
    assert erase(divided.start(), "secret") < 100
