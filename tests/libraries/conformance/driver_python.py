"""Runs the Python library for the conformance suite: `driver_python.py blocking|asyncio`. It asserts nothing.

The suite sends lines of JSON on stdin, each with the `id` of its call. A line with `do` calls that method of a client
in a new thread, which replies with `ok` or `error`; later lines with the same id go to its inbox. A function among the
arguments lives in the suite: `call_back` announces each call, serves its reads, and returns its decision or raises what
it has asked for."""

import collections
import itertools
import json
import os
import queue
import signal
import sys
import threading

import driver_models
import faulty
from driven import Driven
from driver_models import Strange
from driver_personal import Encoder
from driver_values import decode, encode, encode_error
from payments import Payments
from sierradb import Client, Outcome, Park, RetryLater, Snapshots, Versions, contention
from sierradb.contention import STALL_S
from sierradb.errors import UnavailableError, UnknownOutcomeError
from sierradb.loops import SIGNAL_S

inboxes, clients, stops, numbers = {}, {}, collections.defaultdict(threading.Event), itertools.count()
writing, services, exporters, shutdowns, models = threading.Lock(), {}, {}, [], {}
repeats = {}  # the outcomes of repeated commands, by client and position, for `events_of`
doubts = {}  # the errors of appends whose outcome is unknown, by their keys
encoders = collections.defaultdict(Encoder)  # by client


def say(id, **line):
    with writing:
        print(json.dumps(encode({"id": id, **line})), flush=True)


def fold(view, source, every, schema, is_reversed):
    """Folds a stream into the list of its payloads. Returns that, and how many events were folded."""
    folded = []
    evolve = (lambda state, event: folded.append(1) or [event.text, *state]) if is_reversed else \
        (lambda state, event: folded.append(1) or [*state, event.text])
    own = (faulty.dump, faulty.load) if schema == "faulty" else ()
    return view.fold(source, [], evolve, Snapshots(list[str], every, schema, *own)), len(folded)


def answer(view, line):
    if "stopping" in line:
        return view.is_stopping()
    return view.read(*line["read"]) if "read" in line else fold(view, *line["fold"])


def call_back(id, client, view, *arguments):
    """Each call of a function has an id of its own."""
    own, last_error = f"{id}.{next(numbers)}", None
    inbox = inboxes[own] = queue.SimpleQueue()
    say(id, call=own, args=arguments)
    while {"read", "fold", "stopping"} & (line := inbox.get()).keys():
        try:
            say(own, ok=answer(view, line))
        except Exception as error:
            say(own, **encode_error(last_error := error))
    del inboxes[own]
    if "decided" in line:
        return list(map(encoders[client].event_of, line["decided"]))
    raise last_error if line["fail"] == "again" else \
        {"own": RuntimeError, "park": Park, "later": RetryLater, "strange": Strange,
         "unavailable": UnavailableError}[line["fail"]](line["with"])


def ask_for_steps(id, *arguments):
    """Announces a call of a read model's handler, and returns the steps that it must take."""
    own = f"{id}.{next(numbers)}"
    inbox = inboxes[own] = queue.SimpleQueue()
    say(id, call=own, args=arguments)
    steps = inbox.get()["steps"]
    del inboxes[own]
    return steps


def connect(client, urls, options):
    """Creates a client. Three options are the suite's own: `turn_timeout` limits the wait behind a conflicting command,
    `tracing` records spans, and `release` adds that release of the service in payments.py."""
    contention.STALL_S, release = options.pop("turn_timeout", STALL_S), options.pop("release", None)
    if options.pop("tracing", False):
        options["hooks"] = tracing(client)
    clients[client] = {"blocking": Client, "asyncio": Driven}[sys.argv[1]](*urls, **options)
    if release is not None:
        services[client] = Payments(clients[client], release)


def tracing(client):
    """Returns hooks that record spans. The imports are here, so that only the tests of tracing pay for them."""
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
    from sierradb.opentelemetry import TracingHooks

    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporters.setdefault(client, InMemorySpanExporter())))
    return TracingHooks(provider)


def append(db, events, options):
    """The suite's option `retry` names the key of an unknown outcome, which is then repeated as the manual says."""
    if earlier := doubts.get(options.pop("retry", None)):
        events, options["key"] = earlier.events, earlier.key
    try:
        return db.append(*events, **options)
    except UnknownOutcomeError as unknown:
        doubts[unknown.key] = unknown
        raise


def result_of(client, do, args, options):
    db = clients[client]
    match do:
        case "pay" | "tally" | "store_incomplete":
            return getattr(services[client], do)(*args)
        case "spans":
            return [[span.name, span.kind.name, f"{span.context.trace_id:032x}", f"{span.context.span_id:016x}",
                     span.parent and f"{span.parent.span_id:016x}", dict(span.attributes)]
                    for span in exporters[client].get_finished_spans()]
        case "model_define":
            models[args[0]] = driver_models.define(db, *args[1:], **options)
            return None
        case "model_wait_for" | "model_status" | "model_skip" | "model_reset":
            return models[args[0]].call(do.removeprefix("model_"), *args[1:], **options)
        case "shut_down_on_sigterm":
            shutdowns.append(lambda: db.shutdown(**options))
            return None
        case "append":
            return append(db, list(map(encoders[client].event_of, args)), options)
        case "decide":
            outcome = db.decide(*args, **options)
            repeats.update({(client, outcome.position): outcome} if outcome.is_repeat else {})
            return outcome
        case "events_of":
            versions = Versions()
            versions.position = args[0]
            return db.events_of(repeats.get((client, args[0]), Outcome([], versions)), args[1])
    return getattr(db, do)(*args, **options)


def run(id, client, do, args, options):
    args = [(lambda *given: call_back(id, client, *given)) if arg is callable else arg for arg in args]
    options |= {"stop": stops[id]} if do in ("project", "follow", "work") else {}
    try:
        if do == "connect":
            result = connect(client, args, options)
        elif do == "model_run":
            result = models[args[0]].run(lambda *given: ask_for_steps(id, *given), stops[id])
        elif do in ("read", "project", "follow"):
            items, result = getattr(clients[client], do)(*args, **options), None
            while page := list(itertools.islice(items, inboxes[id].get().get("next", 0))):
                say(id, items=page)
        else:
            result = result_of(client, do, args, options)
        say(id, ok=result)
    except Exception as error:
        say(id, **encode_error(error))


def listen():
    for text in sys.stdin:
        request = json.loads(text, object_hook=decode)
        if "do" in request:
            inboxes[request["id"]] = queue.SimpleQueue()
            threading.Thread(target=run, kwargs=request, daemon=True).start()
            continue
        if "abort" in request:
            stops[request["id"]].set()
        inboxes[request["id"]].put(request)


if __name__ == "__main__":
    # The exit status is 0 if the suite has asked for a shutdown on this signal, and otherwise 1.
    signal.signal(signal.SIGTERM, lambda *_: os._exit(not [shut_down() for shut_down in shutdowns]))
    listener = threading.Thread(target=listen, daemon=True)
    listener.start()
    while listener.is_alive():
        listener.join(SIGNAL_S)  # The signal may reach another thread, which doesn't wake this one.
