"""Tests that a deletion or merge in the archive that fails or hangs holds up nothing else in its bucket.

The archive is the continuous backup. It uploads the log as small objects of level 0, merges many of them into one of a
higher level, and deletes the inputs. An object's name begins with `after`, the log index before its first entry. The
mock of S3 blocks only the deletion or the merged upload of the objects that begin the log. The test appends until a
later range is merged, and its inputs are deleted.

A bucket is one log of the store, and this node has one. It merges 100 objects at a time, and QUICK makes it upload one
every 50 ms. `wait_archived` then shows that uploads have gone on, too."""

import pytest
from support import cloud, s3
from support.archive import QUICK, name_of, reach_of, state_of, wait_archived
from support.node import wait_for
from support.ordered import append

pytestmark = pytest.mark.slow
CONFIG = {"archive.url": "s3://backups/shop", "bucket.count": 1, "archive.timeout_ms": 600000}


@pytest.mark.parametrize(("method", "fault"), [("DELETE", "refused"), ("DELETE", "hangs"), ("PUT", "hangs")])
def test_the_first_objects_stay_and_the_others_are_merged(start, tmp_path, method, fault):
    storage = cloud.Storage()

    def behave(request):
        is_first = request.method == method and "/000000000000-" in request.target
        if not is_first or (method == "PUT" and name_of(request.target).level == 0):
            return server.forward(request)
        return server.hang(request) if fault == "hangs" else s3.refusal(403, "AccessDenied")

    def names():
        return [name_of(key) for key in storage.objects.copy()]

    def has_merged_the_second_hundred():
        append(client, [("stream", "E")])
        merged = [name for name in names() if name.level > 0 and name.after > 0]
        return merged and not any(name.level == 0 and merged[0].after < name.last < merged[0].last for name in names())

    with s3.Proxy(storage) as server, server.behaving(behave):
        node = start(QUICK | reach_of(server, tmp_path) | CONFIG)
        with node.client() as client:
            wait_for("later objects are merged and deleted", has_merged_the_second_hundred, every=0.02)
        wait_archived(node)
        assert fault == "hangs" or "AccessDenied" in str(state_of(node)["errors"])
