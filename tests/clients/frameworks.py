"""Tests that unmodified frameworks for Redis Streams, from PyPI, work with SierraDB's consumer groups. Two workers
share 200 messages, and each must be handled once. Then a worker dies with 5 messages, and another one takes them over
by the framework's own means.

    FRAMEWORK=NAME frameworks.py PORT STREAM"""

import asyncio
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import redis

PORT, STREAM, GROUP = int(sys.argv[1]), sys.argv[2], "workers"
MESSAGES, LOST, BATCH, WAIT_MS = 200, 5, 10, 20
MAXLEN = 100000  # what frameworks send with each message
NEVER_MS = 3600000


def pending() -> int:
    with redis.Redis(port=PORT) as db:
        return db.xpending(STREAM, GROUP)["pending"]


class Tally:
    """What the workers have handled."""

    def __init__(self, wanted: range, workers: int) -> None:
        self.wanted, self.handled = wanted, []
        self.first_messages = threading.Barrier(workers)
        self.workers: set[str] = set()

    def note(self, worker: str, number: int) -> None:
        """Records a message. Each worker's first one waits until all workers have one, so that none does all the
        work."""
        if worker not in self.workers:
            self.workers.add(worker)
            self.first_messages.wait()
        self.handled.append(number)

    def is_open(self) -> bool:
        return len(self.handled) < len(self.wanted)


class FastStream:
    def __init__(self) -> None:
        from faststream import redis as library

        self.library = library

    def broker(self) -> object:
        return self.library.RedisBroker(f"redis://127.0.0.1:{PORT}", logger=None)

    def subscribe(self, broker: object, worker: str, **options: int) -> object:
        stream = self.library.StreamSub(STREAM, group=GROUP, consumer=worker, polling_interval=WAIT_MS, **options)
        return broker.subscriber(stream=stream)

    async def create(self) -> None:
        broker = self.broker()
        self.subscribe(broker, "first")
        async with broker:
            await broker.start()

    async def send(self, numbers: range) -> None:
        async with self.broker() as broker:
            for number in numbers:
                await broker.publish(number, stream=STREAM, maxlen=MAXLEN)

    async def work(self, worker: str, tally: Tally, takes_over: bool) -> None:
        broker = self.broker()

        @self.subscribe(broker, worker, **({"min_idle_time": 1} if takes_over else {"max_records": BATCH}))
        async def handle(number: int) -> None:
            tally.note(worker, number)

        async with broker:
            await broker.start()
            while tally.is_open() or pending():
                await asyncio.sleep(WAIT_MS / 1000)


class Walrus:
    def __init__(self) -> None:
        import walrus

        self.db = walrus.Database(port=PORT)
        self.group = self.db.consumer_group(GROUP, [STREAM])

    async def create(self) -> None:
        self.group.create(ensure_keys_exist=False, mkstream=True)  # else it adds an entry and deletes it

    async def send(self, numbers: range) -> None:
        for number in numbers:
            self.db.Stream(STREAM).add({"number": number}, maxlen=MAXLEN)

    async def work(self, worker: str, tally: Tally, takes_over: bool) -> None:
        stream = self.group.consumer(worker).streams[STREAM]
        while tally.is_open():
            if takes_over:
                messages = stream.claim(*(line["message_id"] for line in stream.pending()))
            else:
                messages = stream.read(count=BATCH, block=WAIT_MS)
            for id, fields in messages:
                tally.note(worker, int(fields[b"number"]))
                stream.ack(id)


class StreamQueue:
    """Drives redis-stream-queue, whose connections belong to one event loop, and are shared by all clients with the
    same address. So does its lock, which all clients of one class share. Each worker has a loop of its own here, so it
    also gets an address and a class of its own."""

    def __init__(self) -> None:
        import redis_stream_queue

        self.library = redis_stream_queue

    def client(self, user: str) -> object:
        own = type("OwnClient", (self.library.StreamClient,), {"_lock": None})
        return own.from_url(f"redis://127.0.0.1:{PORT}?client_name={user}")

    async def create(self) -> None:
        client = self.client("creator")
        await self.library.StreamProducer(client=client, stream=STREAM, group=GROUP).ensure_group()
        await client.close()

    async def send(self, numbers: range) -> None:
        client = self.client("sender")
        producer = self.library.StreamProducer(client=client, stream=STREAM, group=GROUP)
        for number in numbers:
            await producer.push({"number": number})
        await client.close()

    async def work(self, worker: str, tally: Tally, takes_over: bool) -> None:
        async def handle(messages: list[object]) -> list[str]:
            for message in messages:
                tally.note(worker, message.data["number"])
            return [message.id for message in messages]

        client = self.client(worker)
        config = self.library.ConsumerConfig(group=GROUP, worker_name=worker, batch_size=BATCH, block_ms=WAIT_MS,
                                             min_idle_claim_ms=1 if takes_over else NEVER_MS)
        consumer = self.library.StreamConsumer(client=client, stream=STREAM, config=config, handler=handle)
        while tally.is_open():
            await consumer.run_once()
        await client.close()


class RedisStreams:
    def __init__(self) -> None:
        from redis_streams import consumer, monitor, producer

        self.consumer, self.monitor, self.producer = consumer.Consumer, monitor.Monitor, producer.Producer
        self.db = redis.Redis(port=PORT, decode_responses=True)

    async def create(self) -> None:
        self.consumer(self.db, STREAM, GROUP)

    async def send(self, numbers: range) -> None:
        for number in numbers:
            self.producer(self.db, STREAM, MAXLEN).add({"number": number})

    async def work(self, worker: str, tally: Tally, takes_over: bool) -> None:
        consumer = self.consumer(self.db, STREAM, GROUP, worker, BATCH, max_wait_time_ms=WAIT_MS, poll_time_ms=WAIT_MS)
        if takes_over:  # it moves the messages of a consumer that has too many to the last one that has none
            self.db.xgroup_createconsumer(STREAM, GROUP, worker)
            self.monitor(self.db, STREAM, GROUP, LOST - 1, 0, NEVER_MS).collect_monitoring_data()
        while tally.is_open():
            for message in consumer.get_items():
                tally.note(worker, int(message.content["number"]))
                consumer.remove_item_from_consumer_group(message.msgid)


FRAMEWORKS = {"faststream": FastStream, "walrus": Walrus, "redis-stream-queue": StreamQueue,
              "redis-streams": RedisStreams}


def main() -> None:
    framework, db = FRAMEWORKS[os.environ["FRAMEWORK"]](), redis.Redis(port=PORT, protocol=2)

    def handle(numbers: range, workers: list[str], takes_over: bool) -> None:
        tally = Tally(numbers, len(workers))
        with ThreadPoolExecutor(len(workers)) as pool:
            list(pool.map(lambda worker: asyncio.run(framework.work(worker, tally, takes_over)), workers))
        assert sorted(tally.handled) == list(numbers), tally.handled
        assert pending() == 0

    asyncio.run(framework.create())
    asyncio.run(framework.send(range(MESSAGES)))
    handle(range(MESSAGES), ["ann", "bob"], takes_over=False)

    lost = range(MESSAGES, MESSAGES + LOST)
    asyncio.run(framework.send(lost))
    assert len(db.xreadgroup(GROUP, "dead", {STREAM: ">"})[0][1]) == LOST
    handle(lost, ["heir"], takes_over=True)
    print("ok")


if __name__ == "__main__":
    main()
