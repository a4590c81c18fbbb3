"""The Python library's driver: `driver_python.py blocking|asyncio`. It asserts nothing."""

import collections
import itertools
import json
import queue
import sys
import threading

from driven import Driven
from driver_values import decode, encode, encode_error
from sierradb import Client, Park, RetryLater, Snapshots, contention
from sierradb.contention import STALL_S

inboxes, clients, stops, numbers = {}, {}, collections.defaultdict(threading.Event), itertools.count()
writing = threading.Lock()


def say(id, **line):
    with writing:
        print(json.dumps(encode({"id": id, **line})), flush=True)


def fold(view, source, every, schema):
    """The state is the list of the payloads. Beside it, how many events were folded."""
    folded = []
    state = view.fold(source, [], lambda state, event: folded.append(1) or [*state, event.text],
                      Snapshots(list[str], every, schema))
    return state, len(folded)


def call_back(id, view, *arguments):
    """Each call of a function has an id of its own."""
    own, last_error = f"{id}.{next(numbers)}", None
    inbox = inboxes[own] = queue.SimpleQueue()
    say(id, call=own, args=arguments)
    while {"read", "fold"} & (line := inbox.get()).keys():
        try:
            say(own, ok=view.read(*line["read"]) if "read" in line else fold(view, *line["fold"]))
        except Exception as error:
            say(own, **encode_error(last_error := error))
    del inboxes[own]
    if "decided" in line:
        return line["decided"]
    raise last_error if line["fail"] == "again" else \
        {"own": RuntimeError, "park": Park, "later": RetryLater}[line["fail"]](line["with"])


def run(id, client, do, args, options):
    args = [(lambda *given: call_back(id, *given)) if arg is callable else arg for arg in args]
    options |= {"stop": stops[id]} if do in ("project", "work") else {}
    try:
        if do == "connect":
            contention.STALL_S = options.pop("turn_timeout", STALL_S)
            clients[client], result = {"blocking": Client, "asyncio": Driven}[sys.argv[1]](*args, **options), None
        elif do in ("read", "project"):
            items, result = getattr(clients[client], do)(*args, **options), None
            while page := list(itertools.islice(items, inboxes[id].get().get("next", 0))):
                say(id, items=page)
        else:
            result = getattr(clients[client], do)(*args, **options)
        say(id, ok=result)
    except Exception as error:
        say(id, **encode_error(error))


if __name__ == "__main__":
    for text in sys.stdin:
        request = json.loads(text, object_hook=decode)
        if "do" in request:
            inboxes[request["id"]] = queue.SimpleQueue()
            threading.Thread(target=run, kwargs=request, daemon=True).start()
            continue
        if "abort" in request:
            stops[request["id"]].set()
        inboxes[request["id"]].put(request)
