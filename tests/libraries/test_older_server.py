"""Tests that the libraries for TypeScript and Java refuse a server of release 0.4.0, which lacks the commands that they
are built on. Each kind of call must name the version that it needs."""

import pytest
from driver import TESTED, Driver, RemoteClient
from sierradb import Group, NewEvent, Query, RefusedError
from support.node import Node, first_port
from upgrade.released import RELEASES


@pytest.mark.parametrize("library", TESTED)
def test_each_call_names_the_version_that_it_needs(library, request, tmp_path_factory):
    [release] = (one for one in RELEASES if one.version == "0.4.0")
    driver = Driver(library)
    request.addfinalizer(driver.end)
    with Node(tmp_path_factory.mktemp("old") / "data", first_port(9140), build=release.build()) as node:
        db = RemoteClient(driver, f"redis://127.0.0.1:{node.port}")
        for call in (lambda: db.append(NewEvent("a", "E")), lambda: db.decide(lambda view: view.read("a")),
                     lambda: list(db.read("$all")), lambda: list(db.read(Query("a"))), lambda: next(db.project("$all")),
                     lambda: db.work(Group("a", "g"), print), lambda: db.erase("a"), lambda: db.erase_tag("a")):
            with pytest.raises(RefusedError, match="^UPGRADE this needs SierraDB 0.5.0"):
                call()
