"""Tests how a single node plays a Redis Sentinel, so that libraries in Sentinel mode can connect: it names itself as
the master, under the cluster's name, and accepts subscriptions to Sentinel's channels only. The "further port"
(network.sentinel_address) is for libraries that demand a server which says that it is a sentinel. test_failover.py has
clusters. GET_MASTER is SENTINEL GET-MASTER-ADDR-BY-NAME with the default name, `sierradb`. The channels begin with `+`
or `-`."""

import socket

import pytest
import redis
from shared.users import write_users
from support.certificate import Certificate
from support.node import StartError
from support.resp import NULL_ARRAY, Client, Error, Push
from support.sentinel import GET_MASTER, address_reply
from support.timing import DEADLINE_S


@pytest.mark.parametrize("proto", [2, 3])
def test_a_node_names_itself(node, proto):
    with node.client(proto) as client:
        assert client.ok(*GET_MASTER) == address_reply("127.0.0.1", node.port)
        assert client.ok("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") is (None if proto == 3 else NULL_ARRAY)
        master = client.ok("SENTINEL", "MASTER", "sierradb")
        assert client.ok("SENTINEL", "MASTERS") == [master]
        fields = dict(master) if proto == 3 else dict(zip(master[::2], master[1::2], strict=True))
        assert fields == {b"name": b"sierradb", b"ip": b"127.0.0.1", b"port": b"%d" % node.port, b"flags": b"master",
                          b"num-slaves": b"0", b"num-other-sentinels": b"0"}
        for subcommand in "SENTINELS", "REPLICAS", "SLAVES":
            assert client.ok("SENTINEL", subcommand, "sierradb") == []
        assert client.ok("ROLE") == [b"master", 0, []]
        assert b"GET-MASTER-ADDR-BY-NAME" in client.ok("SENTINEL", "HELP")[0]


@pytest.mark.parametrize(("command", "text"), [
    ("CLUSTER NODES", "ERR unknown command 'CLUSTER'"),
    ("CLUSTER SLOTS", "in Sentinel mode"),
    ("SUBSCRIBE news", "ERR unknown command 'SUBSCRIBE', with args beginning with: 'news' (there are no channels"),
    ("SUBSCRIBE +switch-master news", "there are no channels"),
    ("UNSUBSCRIBE news", "ERR unknown command 'UNSUBSCRIBE'"),
    ("PSUBSCRIBE news.*", "there are no channels"),
    ("PSUBSCRIBE +* *:news", "there are no channels"),
    ("PUNSUBSCRIBE news.*", "ERR unknown command 'PUNSUBSCRIBE'"),
    ("PSUBSCRIBE +* +" + "*" * 64, "64 channels of up to 64 bytes"),
    ("PSUBSCRIBE", "wrong number of arguments"),
    ("SUBSCRIBE +a +" + "b" * 64, "64 channels of up to 64 bytes"),
    pytest.param("SUBSCRIBE " + " ".join(f"+{i}" for i in range(65)), "64 channels", id="65 channels"),
    ("SUBSCRIBE", "wrong number of arguments"),
    ("SENTINEL", "wrong number of arguments"),
    ("SENTINEL FAILOVER sierradb", "failover is automatic"),
    ("SENTINEL MASTER mymaster", "ERR No such master with that name: expected 'sierradb' (cluster.name)"),
    ("SENTINEL REPLICAS mymaster", "No such master"),
    ("SENTINEL MASTER", "expected the master's name"),
    ("SENTINEL MASTER sierradb more", "'more'"),
    ("SENTINEL MASTERS sierradb", "'sierradb'"),
    ("ROLE master", "wrong number of arguments"),
])
def test_refusals(client, command, text):
    reply = client.cmd(*command.split())
    assert isinstance(reply, Error) and text in reply.text, reply
    assert b" sub=0 psub=0 " in client.ok("CLIENT", "INFO") and not client.pushes


@pytest.mark.parametrize("proto", [2, 3])
def test_channels_are_counted_as_in_redis(node, proto):
    with node.client(proto) as client:
        def answers(command, *frames):
            client.send(*command.split())
            got = [client.read() for _ in frames]
            assert got == list(frames)
            return got

        first, *_ = answers("SUBSCRIBE +a +bb +a +ccc", [b"subscribe", b"+a", 1], [b"subscribe", b"+bb", 2],
                            [b"subscribe", b"+a", 2], [b"subscribe", b"+ccc", 3])
        assert isinstance(first, Push) == (proto == 3)
        answers("PING", b"PONG" if proto == 3 else [b"pong", b""])
        answers("PING there", b"there" if proto == 3 else [b"pong", b"there"])
        answers("UNSUBSCRIBE +bb +other", [b"unsubscribe", b"+bb", 2], [b"unsubscribe", b"+other", 2])
        with node.client() as other:
            assert b" sub=2 " in other.ok("CLIENT", "LIST", "TYPE", "pubsub")
        answers("UNSUBSCRIBE", [b"unsubscribe", b"+a", 1], [b"unsubscribe", b"+ccc", 0])
        answers("UNSUBSCRIBE", [b"unsubscribe", None, 0])
        answers("PSUBSCRIBE +* -sdown", [b"psubscribe", b"+*", 1], [b"psubscribe", b"-sdown", 2])
        answers("PING", b"PONG" if proto == 3 else [b"pong", b""])
        answers("SUBSCRIBE -sdown", [b"subscribe", b"-sdown", 3])
        with node.client() as other:
            assert b" sub=1 psub=2 " in other.ok("CLIENT", "LIST", "TYPE", "pubsub")
        answers("UNSUBSCRIBE", [b"unsubscribe", b"-sdown", 2])
        answers("UNSUBSCRIBE", [b"unsubscribe", None, 2])
        answers("SUBSCRIBE +a", [b"subscribe", b"+a", 3])
        answers("PUNSUBSCRIBE", [b"punsubscribe", b"+*", 2], [b"punsubscribe", b"-sdown", 1])
        answers("PUNSUBSCRIBE", [b"punsubscribe", None, 1])
        answers("PSUBSCRIBE *down", [b"psubscribe", b"*down", 2])
        answers("RESET", b"RESET")
        answers("PING", b"PONG")


@pytest.mark.parametrize("subcommand", ["GET-MASTER-ADDR-BY-NAME", "MASTER", "SENTINELS"])
def test_another_name_is_logged_once(start, subcommand):
    node = start({"bucket.count": 1, "cluster.name": "shop"})
    with node.client() as client:
        # The second is what StackExchange.Redis makes of a message on +sentinel.
        for name in "shop", "sentinel", "mymaster", "mymaster", "third":
            client.cmd("SENTINEL", subcommand, name)
    [line] = [line for line in node.log_text().splitlines() if "sentinel.unknown_master" in line]
    assert 'asked="mymaster" name="shop"' in line and "cluster.name" in line


def test_a_node_that_listens_everywhere_names_the_ip_that_was_dialled(start, next_port):
    sentinel_port = next_port()
    node = start({"bucket.count": 1, "network.sentinel_address": f"0.0.0.0:{sentinel_port}"}, wait=None)
    node.listen = "0.0.0.0"
    node.start()
    for host in "127.0.0.1", "127.0.0.7":
        for port in node.port, sentinel_port:
            with Client(port, host=host) as client:
                assert client.ok(*GET_MASTER) == address_reply(host, node.port)


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="there is no IPv6")
def test_ipv4_clients_of_an_ipv6_socket_get_an_ipv4_address(start):
    node = start({"bucket.count": 1}, wait=None)
    node.listen = "[::]"
    with node.start().client() as client:
        assert client.ok(*GET_MASTER) == address_reply("127.0.0.1", node.port)


@pytest.mark.parametrize(("announced", "host"), [("db1.example:7001", "db1.example"), ("[fd00::1]:7001", "fd00::1")])
def test_the_announced_address_is_told_after_a_login(start, announced, host):
    node = start({"bucket.count": 1, "cluster.name": "shop", "network.announced_address": announced,
                  "network.password": "secret"}, password="secret")
    with node.client(None) as client:
        for command in "SENTINEL MASTERS", "ROLE", "SUBSCRIBE +switch-master", "UNSUBSCRIBE", "PSUBSCRIBE *":
            assert client.cmd(*command.split()).code == "NOAUTH"
        client.ok("AUTH", "secret")
        assert client.ok("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "shop") == address_reply(host, 7001)
        assert client.ok(*GET_MASTER) is NULL_ARRAY


def test_the_further_port_is_a_sentinel(start, next_port):
    port = next_port()
    node = start({"bucket.count": 1, "network.sentinel_address": f"127.0.0.7:{port}"})
    for _ in range(2):
        with Client(port, host="127.0.0.7") as sentinel, node.client() as client:
            assert sentinel.ok("ROLE") == [b"sentinel", [b"sierradb"]]
            assert sentinel.ok(*GET_MASTER) == address_reply("127.0.0.1", node.port), (
                "clients can't connect to its own IP")
            for connection, mode in (sentinel, b"sentinel"), (client, b"standalone"):
                assert connection.ok("HELLO", 3)[b"mode"] == mode
                assert b"\r\nredis_mode:%s\r\n" % mode in connection.ok("INFO", "server")
            assert client.ok("ROLE")[0] == b"master"
            for connection in sentinel, client:
                # StackExchange.Redis takes any server that answers SENTINEL for a sentinel, so the clients' port
                # refuses it.
                connection.ok("CLIENT", "SETINFO", "lib-name", "SE.Redis")
            assert sentinel.ok("SENTINEL", "MASTERS")
            assert "network.sentinel_address" in client.cmd("SENTINEL", "MASTERS").text
        # The second round checks that a restarted netd, the process that serves clients, listens there again.
        node.wait_child_replaced("netd", node.kill_child("netd"))


@pytest.mark.parametrize(("key", "value", "text"), [
    *(("announced_address", value, "one HOST:PORT that clients can connect to")
      for value in ("db1", "db1:0", "0.0.0.0:9090", "[::]:9090", "db1:9090,db2:9090", "two words:9090")),
    *(("sentinel_address", value, "IP:PORT") for value in ("26379", "db1:26379", "127.0.0.1:0")),
    ("sentinel_address", "127.0.0.7:{port}", "a port other than that of network.client_address"),
    ("announced_sentinel_port", "26380", "0 unless network.announced_address and network.sentinel_address are set"),
])
def test_wrong_addresses_are_refused(start, key, value, text):
    node = start(wait=None)
    node.config[f"network.{key}"] = value.format(port=node.port)
    with pytest.raises(StartError, match=f"network.{key}: expected {text}"):
        node.start()


@pytest.mark.slow
def test_a_taken_sentinel_port_is_named(start, next_port):
    with socket.create_server(("127.0.0.1", next_port())) as other:
        with pytest.raises(StartError, match=r"is taken.*\(network.sentinel_address\)"):
            start({"network.sentinel_address": f"127.0.0.1:{other.getsockname()[1]}"})


def test_users_and_tls(start, next_port, tmp_path):
    """A real library asks the further port, and then connects to the name that the certificate has."""
    certificate, port = Certificate(tmp_path), next_port()
    write_users(tmp_path / "users", "user default on nopass +@all ~*\n"
                              "user shop on >one ~order-* +@write +@connection\n"
                              "user writer on >two ~order-* +xadd\n"
                              "user finder on >three +sentinel|get-master-addr-by-name +sentinel|myid\n")
    node = start({"bucket.count": 1, "network.users_file": tmp_path / "users", **certificate.config,
                  "network.sentinel_address": f"127.0.0.1:{port}"}, wait=None)
    node.config["network.announced_address"] = f"localhost:{node.port}"
    node.start()
    options = {"username": "shop", "password": "one", "ssl": True, "ssl_ca_certs": str(certificate.cert),
               "socket_timeout": DEADLINE_S}
    with redis.Sentinel([("localhost", port)], sentinel_kwargs=options).master_for("sierradb", **options) as db:
        assert db.xadd("order-1", {"event_name": "Placed"}) == b"0-1"
        assert db.client_info()["tls"] in (1, "1")
    with node.client() as client:
        client.ok("AUTH", "writer", "two")
        for command in GET_MASTER, ("ROLE",), ("SUBSCRIBE", "+switch-master"):
            assert client.cmd(*command).code == "NOPERM"
        client.ok("AUTH", "finder", "three")
        assert client.ok(*GET_MASTER) == address_reply("localhost", node.port)
        assert client.cmd("SENTINEL", "MASTERS").code == "NOPERM"
