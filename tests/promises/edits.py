"""A step of the product's model test in which files are edited before a split's switch, which restarts all nodes.

Somebody misspells a key in the settings, replaces only one of the certificate's two files, leaves the users file half
written, or installs programs that don't run. No node may end for that, and clients must be served all along. The switch
ignores new settings and programs. It may wait for a certificate or a users file, and the status must then name the
file. The step undoes its edits, so that the others can restart nodes."""

import contextlib
import json
from collections.abc import Iterator, Sequence
from pathlib import Path

from . import members, splits, writers
from .broken import Fault, expect
from .history import World
from .store import Store

EDITS = ("settings", "programs", "certificate", "users")
# The command line goes on working, because the test needs it.
BROKEN_SUPERVISOR = b'#!/bin/sh\ncase "$*" in *--client-address*) exit 1 ;; esac\nexec "$0.kept" "$@"\n'
BROKEN_PROGRAM = b"#!/bin/sh\nexit 1\n"


def split_beside_edits(world: World, factor: int, edits: Sequence[str], is_late: bool) -> None:
    """With `is_late` the files change when the split has begun, so the nodes may not notice that before the switch."""
    store = world.store
    store.ambush = None
    members.settle(store)
    if (count := splits.next_count(store, factor)) is None:
        return
    with contextlib.ExitStack() as undo:
        if is_late:
            store.eventually(Fault.REFUSED, lambda: splits.begin(world, count))
        for edit in edits:
            store.note("edited", edit)
            for path, content in changes_of(store, edit).items():
                undo.enter_context(replaced(path, content))
        if not is_late:
            store.eventually(Fault.REFUSED, lambda: splits.begin(world, count))
        awaited = [path.name for edit in {"certificate", "users"} & {*edits} for path in changes_of(store, edit)]
        store.eventually(Fault.NOT_SPLIT, lambda: lacks_switch(store, awaited))
        for index in range(len(store.nodes)):
            store.use(index)
            writers.mark(world, index)
    store.finish_split()
    check_running(store)
    store.site.happened.update(f"splits beside edited {edit}" for edit in edits)


def changes_of(store: Store, edit: str) -> dict[Path, bytes]:
    site = store.site
    if edit == "settings":
        return {site.settings_file: site.settings_file.read_bytes() + b"segment: {size_byte: 1MiB}\n"}
    if edit == "certificate":
        return {site.certificate.cert: site.next_certificate.cert.read_bytes()}
    if edit == "users":
        return {site.users_file: site.users_file.read_bytes() + b"user late on >late ~* +@al"}
    builds = [Path(node.build) for node in store.nodes]
    return {**{path: BROKEN_PROGRAM for build in builds for path in build.glob("*/sierradb-[nb]*d")},
            **{build / "real/sierradb": BROKEN_SUPERVISOR for build in builds}}


@contextlib.contextmanager
def replaced(path: Path, content: bytes) -> Iterator[None]:
    """Replaces the file at once, as a package manager does. The old one is PATH.kept meanwhile."""
    new, kept = Path(f"{path}.new"), Path(f"{path}.kept")
    new.write_bytes(content)
    new.chmod(path.stat().st_mode)
    kept.hardlink_to(path)
    new.rename(path)
    try:
        yield
    finally:
        kept.rename(path)


def lacks_switch(store: Store, awaited: Sequence[str]) -> object:
    """Returns something false once the split has ended, or a status says that it waits for one of these files."""
    check_running(store)
    for node in store.nodes:
        report = json.loads(store.attempt("cluster", "status", "--json", node=node).stdout or "{}")
        plan = report.get("split", {})
        if any(name in json.dumps(plan) for name in awaited):
            store.site.happened["switches that waited for a file"] += 1
            return None
        if len(report.get("buckets", [])) != store.most_buckets and plan.get("phase") != "cancelled":
            return report.get("split") or f"{node.listen} has no status"
    return None


def check_running(store: Store) -> None:
    for node in store.nodes:
        expect(node.process.poll() is None, Fault.ENDED_BY_SWITCH, node.log_tail(3))
