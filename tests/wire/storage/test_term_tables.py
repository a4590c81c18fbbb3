"""Tests each way to read a rare tag once a lookup table of terms covers its events.

Such a table maps the hashes of tags ("terms") to the addresses of their events, across several sealed segments. The
node also has a table of event ids, so the metric `tables` reaches 2 when both are in use.

The key `$tag-rare` reads the events with that tag, and EFIND searches newest first. RARE has those events' numbers,
which are also their versions in the stream. `Group(...).ids()` reads them as a consumer group."""

from pathlib import Path

from support.groups import Group, entries
from support.node import wait_for
from support.resp import as_dict

EVENTS, RARE = 120, [3, 4, 50, 77]


def test_all_readers_find_a_rare_tag_by_its_addresses(start):
    config = {"bucket.count": 1, "segment.size_bytes": 128 << 10, "segment.compression": False}
    with start(config) as node, node.client() as client:
        client.pipeline([("XADD", "s", "*", "event_name", "E", "metadata", number, "payload", "x" * 6000,
                          "tags", "rare" if number in RARE else "common") for number in range(EVENTS)])
        wait_for("a table of terms", lambda: list(Path(node.dir).glob("buckets/00000/segments/runs/terms-*.table")))
        wait_for("it is in use", lambda: node.total("tables") >= 2)

        def versions(*command):
            return [version for version, in as_dict(client.ok(*command, "FIELDS", 1, "stream_version"))["events"]]

        def numbers(*command):
            return [int(fields["metadata"]) for _, fields in entries(client.ok(*command))]

        assert versions("EFIND", 0, "TAGS", "rare") == RARE[::-1]
        assert versions("ESCAN", "$tag-rare", "-", "+") == RARE
        assert numbers("XRANGE", "$tag-rare", "-", "+") == RARE
        assert numbers("XREVRANGE", "$tag-rare", "+", "-") == RARE[::-1]
        assert len(Group(client, "$tag-rare").create("0").ids()) == len(RARE)
