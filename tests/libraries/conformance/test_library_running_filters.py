"""Tests that a running worker ends once its group's filter skips events that it asks for, whoever has narrowed it, and
that these checks stop no worker whose filter is right.

`connect` drives the library in another process. The scenarios are those of clients/SCENARIOS.md."""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from sierradb import Group, NewEvent
from support.command_line import sierradb
from support.node import wait_for
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow
REFUSAL = "skips events that this worker asks for"
MIXED = b"-ERR the group's new filter hasn't reached all buckets: once all nodes run version 0.7.0, repeat it\r\n"


@pytest.fixture
def start():
    """Yields a function that starts a worker. It returns the worker's future, and the types that it has handled."""
    threads = ThreadPoolExecutor()

    def begin(db, group, then=lambda: None):
        types = []

        def handle(view, event):
            types.append(event.type)
            then()

        return threads.submit(db.work, group, handle), types

    yield begin
    threads.shutdown(wait=False)


@pytest.mark.parametrize("is_busy", [False, True], ids=["fetching", "handling"])
def test_a_restore_brings_back_a_narrower_filter(connect, own_store, start, tmp_path, is_busy):
    """The worker must end before it fetches, so that the group passes nothing. A worker that is in its handler
    meanwhile sees no outage, and finds a connection that another call has opened. (Scenario 45.)"""
    group, may_return = Group("$ce-order", "mails", types=["Paid", "Refunded"]), threading.Event()
    widen = "XGROUP", "CONFIG", group.key, group.name, "EVENT", 2, "Paid", "Refunded"
    with own_store(1) as store:
        store.start()
        db, node = connect(*store.urls()), store.nodes[0]
        db.execute(["XGROUP", "CREATE", group.key, group.name, 0, "EVENT", 1, "Paid"])
        assert sierradb(node, "backup", tmp_path).returncode == 0
        db.execute(widen)
        worker, types = start(db, group, lambda: is_busy and may_return.wait(DEADLINE_S))
        db.append(NewEvent("order-1", "Refunded"))
        wait_for("it is handled", lambda: types)
        node.kill()
        shutil.rmtree(node.dir)
        store.restore(next(tmp_path.glob("2*")))
        db.append(*(NewEvent("order-1", kind) for kind in ["Refunded", "Paid"] * 2))
        may_return.set()
        with pytest.raises(ValueError, match=REFUSAL):
            worker.result(DEADLINE_S)
        assert types == ["Refunded"]
        db.execute(widen)
        db.work(group, lambda view, event: types.append(event.type), follow=False)
        assert types[1:] == ["Refunded", "Paid"] * 2


@pytest.mark.parametrize("types", [["A", "B"], []], ids=["types", "none"])
def test_an_operator_narrows_the_filter_of_a_running_worker(db, start, name, types):
    """(Scenario 45.)"""
    worker, handled = start(db, Group(f"$ce-{name}", "g", types=types))
    db.append(NewEvent(f"{name}-1", "B"))
    wait_for("it is handled", lambda: handled)
    db.execute(["XGROUP", "CONFIG", f"$ce-{name}", "g", "EVENT", 1, "A"])
    with pytest.raises(ValueError, match=REFUSAL):
        worker.result(DEADLINE_S)


def test_a_fetch_is_resent_only_after_a_check(connect, lossy, store, start, name):
    """The filter narrows while a fetch loses its reply, long before a check is due. (Scenario 45.)"""
    proxy, url = lossy
    key = f"$ce-{name}"
    proxy.lose_reply_to = "XREADGROUP"
    proxy.before_break = lambda: store.admin("XGROUP", "CONFIG", key, "g", "EVENT", 1, "A")
    worker, _ = start(connect(url, routes=False), Group(key, "g", types=["A", "B"]))
    with pytest.raises(ValueError, match=REFUSAL):
        worker.result(DEADLINE_S)
    assert proxy.commands.count("XREADGROUP") == 1


@pytest.mark.parametrize("is_refused", [False, True], ids=["boots", "no boots"])
def test_an_unanswered_check_lets_no_fetch_reach_a_new_server(connect, lossy, store, start, name, is_refused):
    """The proxy plays a restored node that is still loading: it has another boot id, or tells none. (Scenario 45.)"""
    proxy, url = lossy
    key, fetches = f"$ce-{name}", []

    def restore():
        store.admin("XGROUP", "CONFIG", key, "g", "EVENT", 1, "A")
        table = b"*4\r\n$4\r\nnode\r\n:0\r\n$5\r\nboots\r\n*1\r\n:4711\r\n"
        proxy.replies["ELEADER"] = [b"-NOPERM no\r\n" if is_refused else table] * 9
        proxy.replies["XGROUP"] = [b"-LOADING wait\r\n"] * 3
        fetches.append(proxy.commands.count("XREADGROUP"))

    proxy.lose_reply_to, proxy.before_break = "XREADGROUP", restore
    worker, _ = start(connect(url, routes=False), Group(key, "g", types=["A", "B"]))
    with pytest.raises(ValueError, match=REFUSAL):
        worker.result(DEADLINE_S)
    assert [proxy.commands.count("XREADGROUP")] == fetches


def test_a_worker_waits_while_a_new_filter_reaches_the_buckets(connect, db, lossy, start, name):
    """It neither ends nor fetches meanwhile, and accepts the wider filter. (Scenario 45.)"""
    proxy, url = lossy
    worker, types = start(connect(url, routes=False), Group(f"$ce-{name}", "g", types=["A"]))
    wait_for("it fetches", lambda: "XREADGROUP" in proxy.commands)
    db.execute(["XGROUP", "CONFIG", f"$ce-{name}", "g", "NOFILTER"])
    proxy.replies["XGROUP"] = [MIXED] * 3
    wait_for("it has asked three times", lambda: not proxy.replies["XGROUP"] or worker.done())
    sent = " ".join(command for command in list(proxy.commands) if command in ("XGROUP", "XREADGROUP"))
    assert "XREADGROUP XGROUP XGROUP XGROUP" in sent
    db.append(NewEvent(f"{name}-1", "B"))
    wait_for("it is handled", lambda: types or worker.done())
    assert types == ["B"] and not worker.done()
