"""The client for UmaDB: its own Python package, a thread and a connection for each writer or reader, shared among a
process for each processor. Prints JSON like bench-load.

umadb_load.py append|unique|decide|common|streams|all|fill PORT CONNECTIONS SECONDS STREAMS EVENTS CHUNK PAYLOAD"""

import contextlib
import json
import multiprocessing
import os
import random
import sys
import threading
import time

import umadb


def query_of(*tags):
    return umadb.Query([umadb.QueryItem(tags=list(tags))])


def decide(client, payload, tag, *further):
    """Reads a tag's events, and appends one unless another has come meanwhile."""
    while True:
        _, head = client.read(query_of(tag)).collect_with_head()
        with contextlib.suppress(umadb.IntegrityError):
            client.append([umadb.Event("Ev", payload, ["all", tag])],
                          umadb.AppendCondition(query_of(*further, tag), after=head))
            return


def work(mode, port, streams, events, chunk, payload):
    """One request after another; each next() is one."""
    client = umadb.Client(f"http://127.0.0.1:{port}", batch_size=chunk)
    payload = payload.encode()
    while True:
        number = random.randrange(streams)
        if mode == "append":
            client.append([umadb.Event("Ev", payload, [f"a-{number}"])])
        elif mode == "unique":
            tag = f"name:{random.getrandbits(63)}"
            client.append([umadb.Event("Ev", payload, ["all", tag])], umadb.AppendCondition(query_of(tag)))
        elif mode in ("decide", "common"):
            decide(client, payload, f"item:{number}", *(["all"] if mode == "common" else []))
        elif mode == "streams":
            assert len(list(client.read(query_of(f"r-{number}")))) == events
        else:
            start = random.randrange(1, streams * events - chunk)
            assert len(list(client.read(start=start, limit=chunk))) == chunk
        yield


def run_process(connections, seconds, args, start, results):
    took = []

    def run_connection():
        requests = work(*args)
        start.wait()
        begin = time.monotonic()
        while begin < end[0]:
            next(requests)
            now = time.monotonic()
            took.append(now - begin)
            begin = now

    end = [0]
    threads = [threading.Thread(target=run_connection) for _ in range(connections)]
    for thread in threads:
        thread.start()
    end[0] = time.monotonic() + seconds
    start.wait()
    for thread in threads:
        thread.join()
    results.put(took)


def fill(port, streams, events, payload):
    client = umadb.Client(f"http://127.0.0.1:{port}")
    for _ in range(events):
        for first in range(0, streams, 1000):
            client.append([umadb.Event("Ev", payload.encode(), [f"r-{number}"])
                           for number in range(first, min(first + 1000, streams))])


def main():
    mode, payload = sys.argv[1], sys.argv[8]
    port, connections, streams, events, chunk = map(int, sys.argv[2:4] + sys.argv[5:8])
    seconds = float(sys.argv[4])
    if mode == "fill":
        fill(port, streams, events, payload)
        return
    count = min(connections, os.cpu_count())
    results = multiprocessing.Queue()
    start = multiprocessing.Barrier(connections + count)
    args = (mode, port, streams, events, chunk, payload)
    processes = [multiprocessing.Process(target=run_process, args=(
        connections // count + (number < connections % count), seconds, args, start, results))
        for number in range(count)]
    for process in processes:
        process.start()
    took = sorted(one for _ in processes for one in results.get())
    for process in processes:
        process.join()
    print(json.dumps({"done": len(took), "rate": len(took) / seconds, "p50_ms": took[len(took) // 2] * 1000,
                      "p99_ms": took[len(took) * 99 // 100] * 1000}))


if __name__ == "__main__":
    main()
