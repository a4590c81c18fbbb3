"""Tests what only Python's connections have: several event loops, their own packing, and the choice of a node.

A Link relays to the shared store, and can withhold the replies about a locked stream. The choice of a node and of a
place does no I/O, so those tests answer its effects themselves. `name` is a new stream name."""

import asyncio
import contextlib
import enum
import math
import socket
import threading

import pytest
import redis
from driven import Driven
from links import Link
from sierradb import AsyncClient, Client, NewEvent, UnavailableError
from sierradb.blocking_connections import Connection
from sierradb.effects import Send
from sierradb.nodes import ASK_S, Nodes
from sierradb.places import Places
from sierradb.transfers import PIECE_BYTES, limit_unsent, pack
from support.timing import DEADLINE_S


class Level(enum.IntEnum):
    HIGH = 3


def test_unsent_bytes_are_limited_by_a_python_that_lacks_the_option_s_name(monkeypatch):
    monkeypatch.delattr(socket, "TCP_NOTSENT_LOWAT", raising=False)
    with socket.socket() as sock:
        limit_unsent(sock)
        assert sock.getsockopt(socket.IPPROTO_TCP, 25) == PIECE_BYTES


@pytest.mark.parametrize("encoding", ["utf-8", "latin-1"])
def test_a_request_has_the_bytes_that_redis_py_would_send(encoding):
    connection = redis.Connection(encoding=encoding, encoding_errors="surrogateescape")
    words = "", "ü", "a\0b", "a\udcff", b"", b"\r\n\0\xff", -1, 1 << 70, 0.5, Level.HIGH, memoryview(b"a")
    for command in [*(["ECHO", word] for word in words), ["CLIENT LIST"], [b"CLIENT LIST"]]:
        assert pack([command], connection) == b"".join(connection.pack_commands([command]))
    for wrong in True, None, ["a"]:
        with pytest.raises(redis.DataError):
            pack([["ECHO", wrong]], connection)


def test_a_request_is_complete_although_the_kernel_takes_only_a_part():
    near, far = socket.socketpair()
    near.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
    command = ["ECHO", *(bytes([number]) * 30_000 + b"end" for number in range(20))]
    request, received = pack([command], redis.Connection()), []

    def serve():
        with far, far.makefile("rb") as incoming:
            received.append(incoming.read(len(request)))
            far.sendall(b"+OK\r\n")

    threading.Thread(target=serve).start()
    node = Nodes(["redis://a"], {"socket_timeout": DEADLINE_S}, routes=False).current
    assert Connection(near, Send(node, [])).exchange([command]) == [b"OK"] and received == [request]


@pytest.mark.parametrize("kind", [Client, Driven])
def test_redis_py_s_options_for_the_login_apply(kind, store, name):
    credentials = redis.UsernamePasswordCredentialProvider("shop", "password")
    url = store.urls()[0].replace("shop:password@", "")
    with contextlib.closing(kind(url, credential_provider=credentials, client_name=name, timeout=DEADLINE_S)) as db:
        [line] = db.execute(["CLIENT", "INFO"])
    assert {f"name={name}", "user=shop", "lib-name=sierradb-python"} <= set(line.decode().split())


def test_an_option_for_a_check_that_would_not_run_is_refused():
    with pytest.raises(ValueError, match="ssl_validate_ocsp"):
        Client("rediss://a", ssl_validate_ocsp=True)


@pytest.mark.slow
@pytest.mark.parametrize("has_finished", [True, False])
def test_a_loop_that_is_not_running_takes_no_connection_from_others(store, name, has_finished):
    """Each loop stops after its calls, or in the middle of them. (Scenario 15.)"""
    async def serve(number):
        calls = [asyncio.create_task(db.append(NewEvent(f"{name}-{number}-{at}", "E"))) for at in range(10)]
        assert await asyncio.gather(*calls) == [[0]] * 10
        if not has_finished:
            left.extend(asyncio.create_task(db.append(NewEvent(f"{name}-locked-{at}", "E"))) for at in range(10))
            await asyncio.sleep(0)  # they take their places

    async def end():
        await asyncio.gather(*(call for call in left if call.get_loop() is asyncio.get_running_loop()))
        await db.close()

    with Link((store.nodes[0].listen, store.nodes[0].port)) as link, contextlib.ExitStack() as stack:
        db, left = AsyncClient(link.url, timeout=DEADLINE_S, routes=False, max_connections=4, socket_timeout=None), []
        link.locked, runners = b"-locked-", [stack.enter_context(asyncio.Runner()) for _ in range(5)]
        for number, runner in enumerate(runners):
            runner.run(serve(number))
        link.unlock()
        for runner in runners:
            runner.run(end())


@pytest.mark.slow
def test_an_address_that_its_name_has_lost_gets_no_new_connection(store, monkeypatch, name):
    """By then, that address may belong to another store. (Scenario 38.)"""
    look_up, addresses, node = socket.getaddrinfo, ["127.0.0.21"], store.nodes[0]
    monkeypatch.setattr("sierradb.addresses.RESULT_S", 0)
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *more, **options:
                        look_up(addresses[0] if host == "moving.test" else host, *more, **options))
    with Link((node.listen, node.port)) as new, Link(new.target, place=("127.0.0.21", new.place[1])) as old:
        db = Client(new.url.replace("127.0.0.1", "moving.test"), timeout=0, routes=False, socket_timeout=DEADLINE_S)
        db.close()  # so each call opens a connection
        assert db.append(NewEvent(name, "E")) == [0]
        addresses[0], before = "127.0.0.1", len(old.sockets)
        assert db.append(NewEvent(name, "E")) == [1]
        assert before == len(old.sockets) > 0 and new.sockets


def test_a_name_whose_addresses_take_turns_is_not_tried_forever(monkeypatch):
    """Each lookup finds another of two addresses, and nothing listens at either."""
    look_up, addresses = socket.getaddrinfo, iter(["127.0.0.21", "127.0.0.22"] * 10)
    monkeypatch.setattr("sierradb.addresses.RESULT_S", 0)
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *more, **options:
                        look_up(next(addresses, "") if host == "moving.test" else host, *more, **options))
    with socket.socket() as unused:
        unused.bind(("127.0.0.21", 0))
        db = Client(f"redis://moving.test:{unused.getsockname()[1]}", timeout=0, routes=False)
        for call in db.ping, lambda: db.append(NewEvent("a", "E")):
            with pytest.raises(UnavailableError):
                call()
    assert len(list(addresses)) > 10


def table_of(index, leader_host):
    """Returns the reply of one of three nodes to ELEADER. The last node leads the only bucket."""
    leader = [b"bucket", 0, b"node", 2, b"host", leader_host, b"port", 9090]
    return [b"partitions", 1, b"leaders", [leader], b"boots", [10, 11, 12], b"node", index]


@pytest.mark.parametrize("leader_host, expected", [(b"c", ["a", "c"]), (b"inside", ["a", "b", "c"])])
def test_the_search_for_a_leader_waits_little_for_a_silent_node(leader_host, expected):
    """Node b is silent. It isn't asked at all if the leader announces an address that is listed."""
    choice, asked = Nodes(["redis://a redis://b redis://c"], {}, routes=True).choose("s", math.inf), []
    with pytest.raises(StopIteration) as end:
        send = next(choice)
        while True:
            asked.append(host := send.node.host.name)
            assert send.silence_s == (math.inf if host == "a" else ASK_S)
            reply = table_of("abc".index(host), leader_host)
            send = choice.throw(redis.TimeoutError()) if host == "b" else choice.send([reply])
    assert (asked, end.value.value.host.name) == (expected, "c")


def test_a_burst_on_one_stream_keeps_half_of_the_connections_busy():
    """A key's share is for a locked stream. One that is served must not be slowed down to it."""
    places, running, waiting = Places(Nodes(["redis://a"], {}, routes=True)), [], []

    def advance(finding):
        try:
            waiting.append((finding, next(finding).future))
        except StopIteration as end:
            running.append(end.value)

    for _ in range(200):
        advance(places.find(None, lambda: ["hot"], math.inf, math.inf, is_pooled=True))
    assert len(running) == 36
    for _ in range(3):
        while running:
            running.pop().leave()
        while admitted := next((pair for pair in waiting if pair[1].done()), None):
            waiting.remove(admitted)
            advance(admitted[0])
        assert len(running) == 36
