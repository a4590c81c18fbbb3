"""Tests the states in which a node can't serve, or is at risk (docs/operate/troubleshooting.md).

Each test causes a fault. Readiness, `cluster status` and the metrics for alerts must agree on it (`check_shown`), and
on its end (`wait_well`). netd is the node's process for clients, and bucketd-N that of bucket N. `wrapped_build` starts
the buckets' processes, or netd, through a shell script, which sets limits or makes the start fail.

A bucket is one log of the store. `/readyz` tells whether the node can serve, `/writez` whether it takes appends, and
`/healthz` whether it is alive. A netd that can't load a changed file keeps the last good one in memory."""

import contextlib
import json
import os
import shutil
import socket
import ssl
import subprocess

import pytest
from shared.console import Web
from shared.metrics import metrics_of
from shared.users import SHOP_USERS, write_users
from support.certificate import Certificate
from support.held import SOURCE, TARGET
from support.node import build_dir, wait_for
from support.resp import Client, Error
from support.timing import DEADLINE_S
from support.wrapper import wrapped_build

WRONG_USERS = "usr shop on >secret\n"


def cluster_status(node):
    """Returns the output of `cluster status` as one line."""
    return " ".join(node.cli("cluster", "status", "-d", node.dir, check=False).stdout.split())


def faults(node):
    return {name.split('"')[1] for name, value in metrics_of(node).items() if name.startswith("fault{") and value}


def check_shown(node, waits_for, problem, fault=None):
    """Waits until `cluster status` names the problem, and checks readiness and the metric of faults.

    `waits_for` is the reason why the node isn't ready, or None if it stays ready."""
    expected = [waits_for] if waits_for else []
    wait_for(f"cluster status says: {problem}", lambda: problem in cluster_status(node), every=0.05)
    wait_for(f"the node waits for {expected}",
             lambda: metrics_of(node)["ready"] == (not expected) and node.status()["waits_for"] == expected, every=0.05)
    assert "nothing is wrong" not in cluster_status(node)
    assert json.loads(node.cli("cluster", "status", "--json", "-d", node.dir).stdout)["state"] != "ok"
    assert faults(node) == ({fault} if fault else set())


def wait_well(node):
    wait_for("all is well", lambda: "nothing is wrong" in cluster_status(node) and metrics_of(node)["ready"],
             every=0.05)
    assert node.status()["state"] == "up" and not faults(node)


def replace_netd(node):
    node.wait_child_replaced("netd", node.kill_child("netd"))


# --- users, certificates, connections ---

@pytest.mark.slow
def test_a_wrong_users_file_is_harmless_until_netd_restarts(start, next_port, tmp_path):
    path, web = tmp_path / "users", Web(next_port())
    write_users(path, SHOP_USERS)
    node = start({"bucket.count": 1, "network.users_file": path, "http.address": f"127.0.0.1:{web.port}"})
    wait_well(node)
    write_users(path, WRONG_USERS)
    check_shown(node, None, f"the users file can't be loaded: {path}: line 1", "users_stale")
    assert web.get("/readyz") == (200, "ready\n")

    replace_netd(node)
    assert not node.status()["ready"], "not even before netd's first report"
    check_shown(node, "nobody can log in", f"): nobody can log in: {path}: line 1", "locked_out")
    assert web.get("/readyz") == (503, "nobody can log in\n"), "anybody may ask, so it names no file"
    assert web.get("/healthz")[0] == 200, "a restart wouldn't help"
    write_users(path, SHOP_USERS)
    wait_well(node)


@pytest.mark.slow
def test_a_users_file_that_admits_nobody(start, tmp_path):
    write_users(tmp_path / "users", SHOP_USERS)
    node = start({"bucket.count": 1, "network.users_file": tmp_path / "users"})
    write_users(tmp_path / "users", "user default off\nuser shop off nopass ~* +@all\n")
    check_shown(node, "nobody can log in", "nobody can log in", "locked_out")


def date(certificate, begin, end):
    """Signs the certificate again, valid between the two years."""
    folder = certificate.cert.parent
    (folder / "index").write_text("")
    (folder / "ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\n"
                                   "serial=serial\ndefault_md=sha256\npolicy=any\nx509_extensions=root\n"
                                   "[any]\ncommonName=supplied\n[root]\nbasicConstraints=critical,CA:TRUE\n"
                                   "keyUsage=critical,digitalSignature,keyCertSign\n")
    for command in (["req", "-new", "-key", certificate.key, "-subj", "/CN=sierradb", "-out", "request"],
                    ["ca", "-batch", "-config", "ca.cnf", "-selfsign", "-keyfile", certificate.key, "-in", "request",
                     "-startdate", f"{begin}0101000000Z", "-enddate", f"{end}0101000000Z", "-notext", "-out", "dated"]):
        subprocess.run(["openssl", *command], cwd=folder, check=True, capture_output=True)
    (folder / "dated").rename(certificate.cert)


@pytest.mark.slow
@pytest.mark.parametrize("begin,end", [(2001, 2002), (2998, 2999)], ids=["expired", "not valid yet"])
def test_a_certificate_that_clients_reject(start, tmp_path, begin, end):
    certificate = Certificate(tmp_path / "tls")
    node = start({"bucket.count": 1, **certificate.config})
    date(certificate, begin, end)
    invalid = "the TLS certificate has expired or isn't valid yet"
    check_shown(node, invalid, f"{invalid}: renew {certificate.cert}", "certificate_invalid")
    context = certificate.context()
    context.check_hostname = False
    with socket.create_connection(("127.0.0.1", node.port)) as plain, pytest.raises(ssl.SSLError, match="expired|yet"):
        context.wrap_socket(plain)
    certificate.renew()
    wait_well(node)


@pytest.mark.slow
def test_an_unloadable_certificate_is_harmless_until_netd_restarts(start, tmp_path):
    certificate = Certificate(tmp_path / "tls")
    node = start({"bucket.count": 1, **certificate.config})
    certificate.cert.write_text("half a file")
    check_shown(node, None, "the last one stays in use", "certificate_stale")
    replace_netd(node)
    check_shown(node, "no TLS certificate is loaded", "nobody can connect with TLS", "no_certificate")
    certificate.renew()
    wait_well(node)


def test_no_connection_is_left(start):
    node = start({"bucket.count": 1, "network.max_clients": 3})
    with contextlib.ExitStack() as held:
        for _ in range(3):
            held.enter_context(node.client())
        check_shown(node, "new connections are refused", "network.max_clients is reached", "no_connections")
    wait_well(node)


@pytest.mark.slow
def test_other_nodes_name_a_node_that_cannot_serve(make_cluster, tmp_path):
    cluster = make_cluster()
    certificate = Certificate(tmp_path / "tls")
    cluster.nodes[1].config.update(certificate.config)
    cluster.start()
    date(certificate, 2001, 2002)
    name = cluster.report(0)["nodes"][1]["name"]
    for other in (cluster.nodes[0], cluster.nodes[2]):
        check_shown(other, None, f"node 1 ({name}): the TLS certificate has expired")
        assert metrics_of(other)['problems{reason="node_fault"}'] == 1
    assert [node["health"] for node in cluster.report(0)["nodes"]] == ["healthy", "degraded", "healthy"]
    certificate.renew()
    cluster.wait_ok()


# --- disks ---

@pytest.mark.slow
def test_a_full_disk(start, tmp_path):
    """The bucket's files may have 2 MiB each, until the limit is lifted."""
    build = wrapped_build(build_dir(), str(tmp_path / "build"), 'trap "" XFSZ\nulimit -S -f 4096\nexec "$REAL" "$@"\n')
    node = start({"bucket.count": 1, "segment.size_bytes": 4 << 20}, build=build)
    with node.client() as client:
        assert isinstance(client.pipeline([("EAPPEND", "s", "E", "PAYLOAD", os.urandom(60000))] * 50)[-1], Error)
    check_shown(node, "bucketd-0 has no disk space for appends", "the disk is full")
    subprocess.run(["prlimit", f"--pid={node.child(0)}", "--fsize=unlimited:"], check=True)
    wait_well(node)


@pytest.mark.slow
def test_a_disk_that_completes_no_write(start, tmp_path, next_port):
    """The bucket's process still answers, because another thread waits for the disk."""
    web = Web(next_port())
    node = start({"bucket.count": 1, "http.address": f"127.0.0.1:{web.port}"})
    master = "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "sierradb"
    delay = f"inject=pwritev2,fdatasync:delay_enter={int(DEADLINE_S) * 2}s"
    with subprocess.Popen(["strace", "-f", "-o", tmp_path / "calls", "-e", "trace=pwritev2,fdatasync", "-e", delay,
                           "-p", str(node.child(0))], stderr=subprocess.PIPE, text=True) as tracer, \
            Client(node.port, None) as client:
        try:
            if "attached" not in tracer.stderr.readline():
                pytest.skip("strace may not attach to the bucket's process")
            client.ok("EPSCAN", 0, "-", "+")  # after a read, the bucket's own thread doesn't flush
            client.sock.sendall(b"EAPPEND s E\r\n")
            stalled = "bucketd-0 is stalled: its disk doesn't complete a write"
            check_shown(node, stalled, f"node 0: {stalled}")
            wait_for("/writez fails", lambda: web.get("/writez")[0] == 503, every=0.05)
            assert "the disk is stalled for 1 of its 1 buckets" in cluster_status(node)
            with node.client() as other:
                assert other.ok(*master) is None
        finally:
            tracer.kill()
        wait_well(node)
        wait_for("/writez", lambda: web.get("/writez") == (200, "ok\n"), every=0.05)
        assert client.reply() and client.ok(*master)


@pytest.mark.slow
@pytest.mark.parametrize("size", [100, 3000, 30000])
def test_the_transaction_that_meets_the_end_of_the_disk_holds_no_key(start, tmp_path, size):
    """Only the bucket of SOURCE fills up. That bucket prepares the transaction, and the one of TARGET commits it."""
    build = wrapped_build(build_dir(), str(tmp_path / "build"), 'trap "" XFSZ\nulimit -S -f 1024\nexec "$REAL" "$@"\n')
    node = start({"bucket.count": 2, "segment.size_bytes": 2 << 20, "network.request_timeout_ms": 20000}, build=build)
    with node.client() as client:
        stored = 0
        while True:
            reply = client.pipeline([("MULTI",), ("XADD", SOURCE, "*", "note", os.urandom(size)),
                                     ("XADD", TARGET, "*", "amount", 1), ("EXEC",)])[-1]
            if isinstance(reply, Error):
                break
            stored += 1
        assert "WRITEERR disk full" in str(reply)
        assert [client.ok("XLEN", stream) for stream in (SOURCE, TARGET)] == [stored, stored]


@pytest.mark.slow
def test_a_node_is_ready_while_any_bucket_takes_appends(start):
    node = start({"bucket.count": 2})
    with node.client() as client:
        client.pipeline([("EAPPEND", f"s{i}", "E") for i in range(20)])
    for bucket, waits_for in ((1, None), (0, "no bucket of this node takes appends")):
        node.stop()
        shutil.rmtree(os.path.dirname(node.segments()[bucket][-1]))
        node.start(wait=False)
        check_shown(node, waits_for, f"bucket {bucket} takes no appends: the end of its log is lost")
        assert metrics_of(node)[f'log_damaged{{bucket="{bucket}"}}'] == 1


@pytest.mark.slow
def test_an_idle_bucket_counts_no_slow_flush(start):
    """The duration of a flush that follows an idle second doesn't include that second."""
    node = start({"bucket.count": 1})
    with node.client() as client:
        client.ok("EAPPEND", "s", "E")
    before = metrics_of(node)
    count, total = (f'fsync_seconds_{name}{{bucket="0"}}' for name in ("count", "sum"))
    wait_for("the idle bucket flushes", lambda: metrics_of(node)[count] > before[count], every=0.05)
    assert metrics_of(node)[total] - before[total] < 1
    with subprocess.Popen([node.binary, "top", "--json", "-d", node.dir], stdout=subprocess.PIPE, text=True,
                          env=node.environment()) as top:
        def latency():
            bucket = next(p for p in json.loads(top.stdout.readline())["processes"] if p["kind"] == "bucket")
            return bucket["commit_p99_us"] + bucket["fsync_p99_us"]
        try:
            assert latency() == 0, "the first frame has no interval"
            with node.client() as client:
                wait_for("top shows a latency", lambda: client.ok("EAPPEND", "s", "E") and latency() > 0)
            wait_for("top shows none again", lambda: latency() == 0)
        finally:
            top.kill()


# --- processes ---

@pytest.mark.slow
def test_buckets_that_do_not_start(start, tmp_path):
    broken = tmp_path / "broken"
    build = wrapped_build(build_dir(), str(tmp_path / "build"),
                          f'[ -e {broken}"$1" ] && exit 1\nexec "$REAL" "$@"\n')
    node = start({"bucket.count": 2, "supervisor.crash_limit": 2, "supervisor.restart_backoff_ms_max": 200},
                 build=build)
    for bucket, waits_for in ((0, None), (1, "no bucket of this node takes appends")):
        (tmp_path / f"broken--index={bucket}").touch()
        node.kill_child(bucket)
        check_shown(node, waits_for, f"bucket {bucket}: its process on node 0 is down")
        assert metrics_of(node)[f'process_up{{process="bucketd-{bucket}"}}'] == 0
    for path in tmp_path.glob("broken*"):
        path.unlink()
    wait_well(node)


@pytest.mark.slow
def test_a_bucket_that_starts_and_keeps_crashing(start):
    """A crash loop needs more than one crash a second. So the test watches the log, as `status` would take too long."""
    node, killed = start({"bucket.count": 1}), []

    def crash():
        log = node.log_text()
        if log.count("event=node.ready") + log.count("event=process.ready") > len(killed):
            killed.append(node.kill_child(0))
        return "process.unstable" in log
    wait_for("it counts as a crash loop", crash)
    crashing = "bucketd-0 keeps crashing: the log says why"
    check_shown(node, crashing, f"node 0: {crashing}")
    wait_well(node)


@pytest.mark.slow
def test_without_netd(start, tmp_path):
    broken = tmp_path / "broken"
    build = wrapped_build(build_dir(), str(tmp_path / "build"), None, f'[ -e {broken} ] && exit 1\nexec "$REAL" "$@"\n')
    node = start({"bucket.count": 1}, build=build)
    broken.touch()
    node.kill_child("netd")
    wait_for("the node isn't ready", lambda: not node.status()["ready"])
    done = node.cli("cluster", "status", "-d", node.dir, check=False)
    assert done.returncode == 1 and "netd" in done.stderr
    assert metrics_of(node)['process_up{process="netd"}'] == 0
    broken.unlink()
    wait_well(node)


@pytest.mark.slow
def test_a_lost_majority_leaves_readiness(make_cluster):
    """The node stays ready, because it still serves reads. None of its 4 buckets has a leader."""
    cluster = make_cluster()
    cluster.start()
    for node in cluster.nodes[1:]:
        node.kill()
    check_shown(cluster.nodes[0], None, "bucket 0 takes no appends: 1 of its 3 replicas can vote")
    wait_for("the alert's metric", lambda: metrics_of(cluster.nodes[0])['problems{reason="no_leader"}'] == 4)
