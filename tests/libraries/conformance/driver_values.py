"""Converts the Python library's values and errors to and from the JSON that the conformance suite exchanges with a
driver, the process that runs a library under test (clients/SCENARIOS.md).

A value that JSON lacks becomes an object whose "$" names its type. A function can't travel, so it is sent as a
placeholder, which decodes to the builtin `callable` as a sentinel. An Event is rebuilt from a row in the order of
EVENT_FIELDS, with its type, tags and id as bytes and `due` in milliseconds."""

import dataclasses
from datetime import UTC, datetime, timedelta

from sierradb import Batch, Erased, Erasure, Event, Group, NewEvent, Outcome, Query, Versions, errors
from sierradb.groups import DeliveredEvent
from sierradb.model import milliseconds, to_bytes

RECORDS = {kind.__name__: kind for kind in (NewEvent, Query, Group, Erased)}
ERRORS = {"conflict": errors.ConflictError, "unavailable": errors.UnavailableError,
          "unknown": errors.UnknownOutcomeError, "restored": errors.RestoredError, "refused": errors.RefusedError,
          "undecodable": errors.DecodingError, "invalid": ValueError, "incomplete": TypeError, "missing": LookupError}
EVENT_FIELDS = "version", "position", "type", "payload", "metadata", "tags", "id", "timestamp", "due"
ERROR_FIELDS = "code", "text", "key", "kind", "source", "version", "position", "is_final", "stream", "type"


def tagged(kind, value, *names):
    return {"$": kind, **{name: encode(getattr(value, name)) for name in names}}


def encode(value):
    """Returns the value as JSON data. Integers that a double would round are tagged too."""
    match value:
        case bytes():
            return {"$": "bytes", "value": value.hex()}
        case int() if abs(value) > 2**53:
            return {"$": "long", "value": str(value)}
        case timedelta() | datetime():
            return {"$": type(value).__name__, "value": milliseconds(value)}
        case range():
            return {"$": "range", "value": value.stop}
        case NewEvent():
            metadata = value.metadata if isinstance(value.metadata, dict | None) else to_bytes(value.metadata)
            return tagged("NewEvent", value, "stream", "type", "tags", "due") | \
                encode({"payload": to_bytes(value.payload), "metadata": metadata})
        case Query() | Group() | Erased():
            return tagged(type(value).__name__, value, *(field.name for field in dataclasses.fields(value)))
        case Event():
            return tagged("Event", value, *EVENT_FIELDS, "stream", "fields", "deliveries")
        case Erasure() | Outcome():
            return tagged(type(value).__name__, value, *value._fields)
        case Batch():
            return tagged("Batch", value, *value._fields, "after", "full_checkpoint")
        case Versions():
            return tagged("Versions", value, "position") | {"value": list(value)}
        case dict():
            return {name: encode(item) for name, item in value.items()}
        case list() | tuple():
            return list(map(encode, value))
    return {"$": "function"} if callable(value) else value


def decode(fields):
    """Decodes one object, as the object_hook of json.loads."""
    kind, value = fields.pop("$", None), fields.get("value")
    match kind:
        case None:
            return fields
        case "Event":
            row = [fields[name] for name in EVENT_FIELDS]
            row[2], row[5], row[6] = map(to_bytes, (row[2], ",".join(row[5]), row[6]))
            row[8] = row[8] and milliseconds(row[8])
            strings = [to_bytes(text) for pair in fields["fields"].items() for text in pair]
            return DeliveredEvent(row, fields["stream"], strings, fields["deliveries"])
        case "Batch":
            made = Batch(*map(fields.pop, Batch._fields))
        case "Versions":
            made = Versions(fields.pop("value"))
        case "function":
            return callable
        case "datetime":
            return datetime.fromtimestamp(value / 1000, UTC)
        case "timedelta":
            return timedelta(milliseconds=value)
        case "bytes" | "long" | "range":
            return {"bytes": bytes.fromhex, "long": int, "range": range}[kind](value)
        case _:
            return (RECORDS | {"Erasure": Erasure, "Outcome": Outcome})[kind](**fields)
    vars(made).update(fields)
    return made


def encode_error(error):
    """Encodes an exception. One that isn't in ERRORS has the kind "own": the test's own function has raised it."""
    kind = next((name for name, known in ERRORS.items() if isinstance(error, known)), "own")
    return {"error": kind, "message": f"{type(error).__name__}: {error}",
            **{name: getattr(error, name) for name in ERROR_FIELDS if hasattr(error, name)}}


def decode_error(line):
    kind = ERRORS.get(line["error"], RuntimeError)
    if kind is errors.DecodingError:
        return kind(line["stream"], line["version"], line["type"], line["message"])
    error = kind(line["code"], line["text"], "") if "code" in line else kind(line["message"])
    vars(error).update((name, line[name]) for name in ERROR_FIELDS if name in line)
    return error
