"""Replays the commands that each Redis client library sends in Sentinel mode against one node, in both protocols and
with each kind of login. Each must find that node as the master, and be able to append there. A library's script has
what it `asks` a sentinel, how it `listens` there, and how it `greets` the master. test_failover.py has the messages
that the libraries wait for.

`sentinel.replay` sends a script, asserts that only the commands marked as refused get an error, and returns the replies
by their commands in upper case. StackExchange.Redis needs the port of network.sentinel_address, where the node says
that it is a sentinel. The other libraries work on the clients' port too."""

import pytest
from support import sentinel
from support.resp import Client, as_dict

LOGINS = {"no password": (), "password": ("secret",), "user": ("shop", "one")}


@pytest.fixture(scope="module")
def nodes(start, next_port, tmp_path_factory):
    """Returns two nodes, by whether they ask for a login."""
    users = tmp_path_factory.mktemp("users") / "users"
    users.write_text("user shop on >one ~stream-* +@write +@connection +info +config|get\n")
    users.chmod(0o600)

    def make(config, **options):
        return start({"bucket.count": 1, "network.sentinel_address": f"127.0.0.1:{next_port()}", **config}, **options)

    return {False: make({}), True: make({"network.password": "secret", "network.users_file": users}, password="secret")}


def master_of(replies):
    """Returns the master's address. All replies that name it must agree, and have the fields that libraries read."""
    found = {tuple(reply) for command, reply in replies.items() if "GET-MASTER" in command}
    for entry in replies.get("SENTINEL MASTERS", []) + [replies.get("SENTINEL MASTER SIERRADB")]:
        if entry is not None:
            fields = as_dict(entry)
            assert (fields["name"], fields["flags"], fields["num-other-sentinels"]) == (b"sierradb", b"master", b"0")
            found.add((fields["ip"], fields["port"]))
    [(host, port)] = found
    return host.decode(), int(port)


@pytest.mark.parametrize("proto", [2, 3])
@pytest.mark.parametrize("login", LOGINS.values(), ids=LOGINS)
@pytest.mark.parametrize("library_name", sentinel.LIBRARIES)
def test_a_library_finds_the_master_and_appends(nodes, name, library_name, login, proto):
    node, library = nodes[bool(login)], sentinel.LIBRARIES[library_name]
    sentinel_port = int(node.config["network.sentinel_address"].rpartition(":")[2])
    needs_sentinel_port = library_name == "StackExchange.Redis"
    for port in [sentinel_port] if needs_sentinel_port else [sentinel_port, node.port]:
        with Client(port, None) as client:
            sentinel.log_in(client, library, proto, login)
            replies = sentinel.replay(client, library.asks)
            assert master_of(replies) == ("127.0.0.1", node.port)
            assert not needs_sentinel_port or b"\r\nredis_mode:sentinel\r\n" in replies["INFO SERVER"]
            pong = sentinel.replay(client, library.listens).get("PING")
            assert pong in (None, b"PONG" if proto == 3 else [b"pong", b""])
    with Client(node.port, None) as client:
        sentinel.log_in(client, library, proto, login)
        for command, reply in sentinel.replay(client, library.greets).items():
            assert command not in ("INFO", "INFO REPLICATION") or b"\r\nrole:master\r\n" in reply
            assert command != "ROLE" or reply[0] == b"master"
        assert client.ok("XADD", name, "*", "event_name", "Placed") == b"0-1"
    assert "sentinel.unknown_master" not in node.log_text()
