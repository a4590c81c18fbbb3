"""coredis. What each of these programs does: tests/clients/run."""

import asyncio
import os
import sys

import coredis


async def add_next(client, stream, disturbed):
    async with client.pipeline() as transaction:
        async with transaction.watch(stream):
            if disturbed:
                await client.xadd(stream, {"event_name": "Faster"})
            return transaction.xadd(stream, {"event_name": "Counted"})


async def main(port, stream):
    tls = {"ssl": True, "ssl_ca_certs": os.environ["CA"]} if "CA" in os.environ else {}
    async with coredis.Redis(port=int(port), **tls) as client:
        assert await client.xadd(stream, {"event_name": "Made", "payload": b"a\0b"}) == b"0-1"
        entries = await client.xrange(stream)
        assert entries[0].identifier == b"0-1" and entries[0].field_values[b"payload"] == b"a\0b", entries
        assert await client.xread({stream: "0"}, count=10, block=1000) == {stream.encode(): entries}
        try:
            await add_next(client, stream, True)
            raise AssertionError("somebody was faster")
        except coredis.exceptions.WatchError:
            pass
        assert await (await add_next(client, stream, False)) == b"2-1"
    async with coredis.Redis(port=int(port), verify_version=False, **tls) as client:  # as Redis 7 hasn't IDMP
        for _ in range(2):
            assert await client.xadd(stream, {"event_name": "Once"}, idmp=("shop", "t1")) == b"3-1"
    print("ok")


asyncio.run(main(*sys.argv[1:]))
