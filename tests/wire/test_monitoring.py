"""Figures for monitoring: Prometheus takes them, they say what happens, and they come without a process that hangs."""

import json
import os
import re
import shutil
import signal

import doc_tables
import pytest
from shared.metrics import metrics_of as figures
from shared.metrics import metrics_text as printed
from shared.metrics import problems, promtool
from support.node import ROOT, build_dir, freeze, process_stat, wait_for
from support.resp import Error
from support.wrapper import wrapped_build

METRICS = {row[0]: row for _, row in doc_tables.rows(doc_tables.read("common", "metrics.def"), "METRIC")}
# Those that have values only on a node of several, and after an error.
OF_CLUSTERS = {name for name in METRICS if name.startswith("peer_")}
OF_GROUPS = {name for name in METRICS if name.startswith("group_")}  # test_groups.py has these
OF_ARCHIVES = {name for name in METRICS if name.startswith("archive_")}


def total(now, name):
    """Of all buckets."""
    return sum(value for key, value in now.items() if key.partition("{")[0] == name)


def check_text(node, missing=()):
    """promtool has nothing to say against it, and every metric has a value but for the missing ones."""
    node.cli("-d", node.dir, "run", "ESCAN", "$all", "-", "+", "READER", "balances")
    text = printed(node)
    promtool("check", "metrics", text=text)
    names = {re.sub(r"_(bucket|sum|count)$", "", name) if METRICS.get(name) is None else name
             for name in re.findall(r"^sierradb_(\w+)", text, re.M)}
    assert names == METRICS.keys() - set(missing)


def test_prometheus_takes_the_figures_of_a_node(node, client):
    assert client.cmd("NONSENSE").code == "ERR"
    check_text(node, OF_CLUSTERS | OF_GROUPS | OF_ARCHIVES)


@pytest.mark.slow
def test_prometheus_takes_the_metrics_of_an_archive(start, tmp_path):
    node = start({"archive.url": tmp_path})
    with node.client() as client:
        assert client.cmd("NONSENSE").code == "ERR"
    wait_for("an upload", lambda: node.total("archive_sent_bytes_total") > 0)
    check_text(node, OF_CLUSTERS | OF_GROUPS)


def test_figures_count_what_happens(node, client):
    before = figures(node)
    client.ok("EAPPEND", "counted", "E")
    assert client.cmd("EAPPEND", "counted", "E", "EXPECTED_VERSION", 7).code == "WRONGVER"
    client.pipeline([("EAPPEND", f"counted-{i}", "E", "PAYLOAD", "x" * 1000) for i in range(50)])
    client.pipeline([("ESCAN", f"counted-{i}", "-", "+") for i in range(20)])
    after = figures(node)

    def grown(name):
        return total(after, name) - total(before, name)
    assert after["ready"] == 1 and after["clients"] == before["clients"] >= 1
    assert after['build_info{version="%s"}' % node.status()["version"]] == 1
    assert grown("append_seconds_count") == 52 and grown("read_seconds_count") == 20
    assert 0 < grown("append_seconds_sum") < 52 * 5
    assert grown("commit_seconds_count") == grown("appended_events_total") == grown("stored_events") == 51
    assert 1 <= grown("fsync_seconds_count") <= 60
    assert grown("events_read_total") == 20 and grown("commands_total") == 72
    assert grown('errors_total') == 1 and after['errors_total{code="WRONGVER"}'] >= 1
    assert grown("received_bytes_total") > 50000
    assert not problems(node)


def test_the_time_of_the_last_backup(node):
    assert figures(node)["last_backup_timestamp_seconds"] == 0
    path = os.path.join(node.dir, "last-backup")
    open(path, "w", encoding="utf-8").close()
    os.utime(path, (1700000000, 1700000000))
    assert figures(node)["last_backup_timestamp_seconds"] == 1700000000
    os.unlink(path)


@pytest.mark.parametrize("which,name,own", [("netd", "netd", "clients"),
                                            (2, "bucketd-2", 'stored_events{bucket="2"}')])
def test_a_process_that_hangs_holds_up_no_figures(node, which, name, own):
    assert own in figures(node)
    pid = node.kill_child(which, signal.SIGSTOP)
    try:
        now = figures(node)
        assert process_stat(pid)[0] == "T", "they came when it was replaced"
    finally:
        os.kill(pid, signal.SIGCONT)
    assert [key for key, value in now.items() if key.startswith("process_up") and not value] == \
        [f'process_up{{process="{name}"}}']
    assert own not in now and 'stored_events{bucket="1"}' in now
    assert now.get('problems{reason="process_down"}') == (1 if which == "netd" else 0)
    wait_for("it is back", lambda: own in figures(node))


@pytest.mark.slow
def test_a_killed_netd(start, tmp_path):
    """While it is away the rest is told, and at once."""
    slow = tmp_path / "slow"
    build = wrapped_build(build_dir(), str(tmp_path / "build"), 'exec "$REAL" "$@"\n',
                          f'while [ -e {slow} ]; do sleep 0.1; done\nexec "$REAL" "$@"\n')
    node = start(build=build)
    slow.touch()
    os.kill(node.status()["processes"][1]["pid"], signal.SIGKILL)
    now = figures(node)
    assert now['process_up{process="netd"}'] == 0 and now['process_up{process="bucketd-0"}'] == 1
    assert now["ready"] == 0 and now['problems{reason="process_down"}'] == 1
    slow.unlink()
    wait_for("netd is back", lambda: figures(node)['process_up{process="netd"}'])
    now = figures(node)
    assert now['process_restarts_total{process="netd"}'] == 1 and not problems(node)


@pytest.mark.slow
def test_a_damaged_log_is_a_problem(start):
    node = start({"bucket.count": 2})
    with node.client() as client:
        client.pipeline([("EAPPEND", f"s{i}", "E") for i in range(20)])
    node.stop()
    shutil.rmtree(os.path.dirname(node.segments()[1][-1]))
    node.start(wait=False)
    wait_for("it runs", lambda: node.cli("metrics", "-d", node.dir, check=False).returncode == 0)
    wait_for("it is told", lambda: problems(node) == {"log_damaged": 1, "no_leader": 1})
    now = figures(node)
    assert now['log_damaged{bucket="1"}'] == 1 and now['log_damaged{bucket="0"}'] == 0
    assert now['replica_leads{bucket="1"}'] == 0 and now['replica_leads{bucket="0"}'] == 1
    assert now["ready"] == 1


def test_a_full_disk_is_a_problem(start, tmp_path):
    """The bucket's files may have 2 MiB each."""
    build = wrapped_build(build_dir(), str(tmp_path / "build"), 'trap "" XFSZ\nulimit -f 4096\nexec "$REAL" "$@"\n')
    node = start({"bucket.count": 1, "segment.size_bytes": 4 << 20}, build=build)
    with node.client() as client:
        replies = client.pipeline([("EAPPEND", "s", "E", "PAYLOAD", os.urandom(60000)) for _ in range(50)])
    assert isinstance(replies[-1], Error) and replies[-1].code == "WRITEERR"
    wait_for("it is told", lambda: problems(node) == {"disk_full": 1})
    assert figures(node)['disk_full{bucket="0"}'] == 1


@pytest.mark.slow
def test_three_nodes(make_cluster):
    cluster = make_cluster()
    cluster.start()
    first, second, third = cluster.nodes
    with first.client() as client:
        assert client.cmd("NONSENSE").code == "ERR"
    check_text(first, OF_GROUPS | OF_ARCHIVES)
    now = [figures(node) for node in cluster.nodes]
    assert all(one[f'peer_up{{peer="{peer}"}}'] == 1 for index, one in enumerate(now) for peer in {0, 1, 2} - {index})
    assert sum(total(one, "replica_leads") for one in now) == 4
    assert all(total(one, "replica_lag_entries") == 0 for one in now)

    stopped = 0
    follower = 1 if cluster.leaders(0)[stopped] == 2 else 2
    second, third = cluster.nodes[3 - follower], cluster.nodes[follower]
    both = third.pid, third.child(stopped)  # its supervisor would replace the bucket's process
    for pid in both:
        freeze(pid)
    append_transactions(first, stopped, 110000)
    for node in (first, second):
        wait_for("a replica is behind", lambda n=node: problems(n) == {"replica_behind": 1})
    for pid in both:
        os.kill(pid, signal.SIGCONT)
    cluster.wait_ok()
    assert not problems(third)

    third.kill()
    wait_for("the dead node is a problem", lambda: problems(first) == problems(second) == {"node_away": 1})
    assert figures(first)[f'peer_up{{peer="{follower}"}}'] == 0


def append_transactions(node, bucket, count):
    """As many entries in the log of one bucket."""
    with node.client(hello=None) as client:
        stream = next(f"s{i}" for i in range(1000) if client.ok("EAPPEND", f"s{i}", "E")[5] % 4 == bucket)
        for _ in range(count // 1000):
            assert not isinstance(client.pipeline([("XADD", stream, "*", "a", "")] * 1000)[-1], Error)


@pytest.mark.slow
def test_alerts():
    promtool("check", "rules", os.path.join(ROOT, "deploy", "alerts.yml"))
    promtool("test", "rules", os.path.join(ROOT, "tests", "wire", "alert_cases.yml"))


def metrics_in(expression):
    return {re.sub(r"_(bucket|sum|count)$", "", name) for name in re.findall(r"\bsierradb_(\w+)", expression)}


def test_the_dashboard_asks_for_what_there_is(tmp_path):
    with open(os.path.join(ROOT, "deploy", "grafana.json"), encoding="utf-8") as file:
        board = json.load(file)
    expressions = [target["expr"] for panel in board["panels"] for target in panel["targets"]]
    rules = [{"record": f"expression:{number}", "expr": expression.replace("$__rate_interval", "1m")}
             for number, expression in enumerate(expressions)]
    path = tmp_path / "rules.yml"
    path.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}), encoding="utf-8")
    promtool("check", "rules", str(path))
    alerts = doc_tables.read("deploy", "alerts.yml")
    assert len(expressions) > 20 and metrics_in(" ".join(expressions) + alerts) <= METRICS.keys()


def test_each_alert_is_explained():
    alerts = re.findall(r"- alert: (\w+)", doc_tables.read("deploy", "alerts.yml"))
    assert alerts == re.findall(r"^\| `([A-Z]\w+)` \|", doc_tables.read("docs", "operate", "monitoring.md"), re.M)
