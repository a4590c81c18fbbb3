"""redis-py, of any version, and what came from it. What each of these programs does: tests/clients/run."""

import contextlib
import importlib
import os
import sys
from concurrent.futures import ThreadPoolExecutor

redis = importlib.import_module(os.environ.get("LIBRARY", "redis"))


def mapped(reply):
    return reply if isinstance(reply, dict) else dict(zip(reply[0::2], reply[1::2]))


def check(client, stream):
    made = mapped(client.execute_command("EAPPEND", stream, "Made", "PAYLOAD", b"a\0b"))
    assert len(made[b"event_id"]) == 36 and made[b"stream_version"] == 0, made
    event = mapped(client.execute_command("EGET", made[b"event_id"]))
    assert event[b"payload"] == b"a\0b" and event[b"stream_id"] == stream.encode(), event
    try:
        client.execute_command("EAPPEND", stream, "Made", "EXPECTED_VERSION", "empty")
        raise AssertionError("a wrong version was taken")
    except redis.ResponseError as error:
        assert str(error).startswith("WRONGVER "), error
    page = mapped(client.execute_command("ESCAN", stream, "-", "+"))
    assert not page[b"has_more"] and len(page[b"events"]) == 1, page
    assert client.execute_command("ESVER", stream) == 0
    assert client.info()["redis_version"] == "7.0.0"


def check_streams(client, stream):
    assert client.xadd(stream, {"event_name": "Made", "payload": b"a\0b"}) == b"0-1"
    entries = client.xrange(stream)
    assert entries[0][0] == b"0-1" and entries[0][1][b"payload"] == b"a\0b", entries
    news = client.xread({stream: "0"}, count=10, block=1000)
    news = news.items() if isinstance(news, dict) else news
    assert [key for key, _ in news] == [stream.encode()], news

    attempts = []

    def add_next(transaction):
        attempts.append(transaction.xlen(stream))
        if len(attempts) == 1:
            client.xadd(stream, {"event_name": "Faster"})
        transaction.multi()
        transaction.xadd(stream, {"event_name": "Counted"})

    assert client.transaction(add_next, stream) == [b"2-1"] and attempts == [1, 2], attempts


def check_transfers(client, stream):
    """Eight threads share the client's pool. Each wants 30 of the 100 that there are."""
    source, *targets = (f"{stream}-{number}" for number in range(9))
    opening = client.pipeline()
    for account in source, *targets:
        opening.xadd(account, {"cents": 100})
    assert opening.execute() == [b"0-1"] * 9

    def balance(connection, account):
        return sum(int(fields[b"cents"]) for _, fields in connection.xrange(account))

    def transfer(target):
        def decide(transaction):
            if balance(transaction, source) >= 30:
                transaction.multi()
                transaction.xadd(source, {"cents": -30})
                transaction.xadd(target, {"cents": 30})

        client.transaction(decide, source)

    with ThreadPoolExecutor(8) as threads:
        list(threads.map(transfer, targets))
    balances = sorted(balance(client, account) for account in (source, *targets))
    assert balances == [10] + [100] * 5 + [130] * 3, balances


def check_course(client, school):
    """Eight threads share the client's pool. Each wants one of a course's three places."""
    key, query = f"{{{school}}}", ("EVENT", 1, "Joined", "TAGS", school)

    def join(student):
        while True:
            page = mapped(client.execute_command("EQUERY", key, *query))
            if len(page[b"events"]) == 3:
                return False
            both = client.pipeline()
            both.execute_command("EUNLESS", key, "AFTER", page[b"position"], *query)
            both.xadd(school, {"event_name": "Joined", "tags": f"{school},student:{student}"})
            with contextlib.suppress(redis.WatchError):
                return bool(both.execute())

    with ThreadPoolExecutor(8) as threads:
        assert sum(threads.map(join, range(8))) == len(client.xrange(f"$tag-{school}")) == 3


def check_order(client, stream):
    start = client.xrevrange("$all", count=1)[0][0]
    told = [mapped(client.execute_command("EAPPEND", f"{stream}-{number}", "Made")) for number in range(8)]
    ids = [b"%d-%d" % divmod(int(one[b"position"]), 10**6) for one in told]
    entries = client.xrange("$all", b"(" + start)
    assert [entry[0] for entry in entries] == ids and entries[7][1][b"stream_id"] == f"{stream}-7".encode(), entries
    news = client.xread({"$all": ids[5]}, block=1000)
    assert list(news[b"$all"][0] if isinstance(news, dict) else news[0][1]) == entries[6:], news


def main(port, stream):
    tls = {"ssl": True, "ssl_ca_certs": os.environ["CA"]} if "CA" in os.environ else {}
    protocols = [{}, {"protocol": 3}] if int(redis.__version__.split(".")[0]) >= 5 else [{}]
    for number, protocol in enumerate(protocols):
        client = redis.Redis(port=int(port), **protocol, **tls)
        check(client, f"{stream}-{number}")
        check_streams(client, f"{stream}-{number}-redis")
        check_transfers(client, f"{stream}-{number}-account")
        check_course(client, f"{stream}-{number}-school")
        check_order(client, f"{stream}-{number}-all")
    print("ok")


main(*sys.argv[1:])
