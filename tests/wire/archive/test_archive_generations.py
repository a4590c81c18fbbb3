"""Tests that the generations which splits leave in an archive stay one store, in whatever order they are removed.

A *generation* is a store's folder in the archive. Each split begins one, whose marker names its predecessor."""

import itertools
import json
import shutil

import pytest
from shared.backups import refused_restore, restore, restored_events
from support.archive import archiving, fill_archive, wait_archived

pytestmark = pytest.mark.slow
ONE_BUCKET = {"bucket.count": 1}


def cli(node, *args, check=True):
    return node.cli(*map(str, args), "-d", node.dir, check=check)


def generations_of(node):
    return [json.loads(line)["generation"] for line in cli(node, "archive", "list", "--json").stdout.splitlines()]


def split(node, *counts):
    """Returns the events that it appends before each split."""
    stored = []
    for count in counts:
        stored += fill_archive(node, 1, 10)
        cli(node, "cluster", "buckets", count)
    wait_archived(node)
    return sorted(stored)


@pytest.mark.parametrize("counts", [(2, 4), (2, 4, 8)])
@pytest.mark.parametrize("by_hand", [False, True])
def test_every_order_of_removal_leaves_one_store(start, tmp_path, counts, by_hand):
    """Version 0.6.0 removed a generation as one does by hand: without a change to its successor's marker. The last
    generation of an order is always removed by the command, which must not ask for the hour's wait."""
    url, saved = tmp_path / "archive", tmp_path / "saved"
    node = start(archiving(url) | ONE_BUCKET)
    stored = split(node, *counts)
    *old, own = generations_of(node)
    node.stop()
    shutil.copytree(url, saved)
    for order in itertools.permutations(old):
        for generation in order:
            if by_hand and generation != order[-1]:
                shutil.rmtree(url / generation)
            else:
                cli(node, "archive", "remove", generation)
            assert node.cli("verify", str(url)).returncode == 0
            if generation == order[-2]:
                assert restored_events(start, url, config=ONE_BUCKET) == stored
        assert [path.name for path in url.iterdir()] == [own]
        shutil.rmtree(url)
        shutil.copytree(saved, url)


def test_until_reaches_the_first_generation_without_the_middle_one(start, tmp_path):
    url = tmp_path / "archive"
    node = start(archiving(url) | ONE_BUCKET)
    stored = split(node, 2, 4)
    first, middle, own = generations_of(node)
    cli(node, "archive", "remove", middle)
    assert [path.name for path in (url / own / "follows").iterdir()] == [first]
    assert "taking the generation initial" in restore(start, url, "--until", stored[5].position, config=ONE_BUCKET)[1]


def test_a_removal_joins_no_other_store_to_the_chain(start, tmp_path):
    """The first generation is that of a lost store. The second, a restore of it, is split into four times the buckets,
    and so looks like the middle of two splits once it is gone."""
    url = tmp_path / "archive"
    lost = start(archiving(url) | ONE_BUCKET)
    fill_archive(lost, 1, 10)
    lost.stop()
    node = restore(start, url, config=archiving(url) | ONE_BUCKET)[0].start()
    split(node, 4)
    cli(node, "archive", "remove", generations_of(node)[1])
    assert "several generations" in refused_restore(node, tmp_path, url)[1]
    assert "in the last hour" in cli(node, "archive", "remove", "initial", check=False).stderr
