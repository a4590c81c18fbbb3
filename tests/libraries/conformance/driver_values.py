"""Converts the Python library's values and errors to and from the JSON that the conformance suite exchanges with a
driver, the process that runs a library under test (clients/SCENARIOS.md).

A value that JSON lacks becomes an object whose "$" names its type. A function can't travel, so it is sent as a
placeholder, which decodes to the builtin `callable` as a sentinel. An Event is rebuilt from a row in the order of
EVENT_FIELDS, with its type, tags and id as bytes and `due` in milliseconds.

A library's Personal is opaque, so the suite has plain data in its place: a Marked. A Draft stands for a NewEvent with
such fields, which the driver builds as a user would. Both decode to themselves."""

import dataclasses
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from sierradb import Batch, Erased, Erasure, Event, Group, NewEvent, Outcome, Personal, Query, Versions, errors
from sierradb.model import milliseconds, to_bytes

RECORDS = {kind.__name__: kind for kind in (NewEvent, Query, Group, Erased)}
ERRORS = {"conflict": errors.ConflictError, "unavailable": errors.UnavailableError,
          "unknown": errors.UnknownOutcomeError, "restored": errors.RestoredError, "refused": errors.RefusedError,
          "forgotten": errors.ForgottenError, "undecodable": errors.DecodingError, "invalid": ValueError,
          "incomplete": TypeError, "missing": LookupError}
EVENT_FIELDS = "version", "position", "type", "payload", "metadata", "tags", "id", "timestamp", "due"
ERROR_FIELDS = "code", "text", "key", "kind", "source", "version", "position", "is_final", "stream", "type", "subject"


@dataclasses.dataclass(frozen=True)
class Marked:
    """A personal field. Its value is None if the subject is forgotten, or if the field is still sealed."""

    subject: str
    value: Any = None
    is_sealed: bool = False


@dataclasses.dataclass(frozen=True)
class Draft:
    """An event to append, whose `data` and `metadata` may have Marked fields. clients/SCENARIOS.md lists the
    encodings."""

    stream: str
    type: str
    data: Any
    _: dataclasses.KW_ONLY
    encoding: str = "json"
    metadata: Any = None
    tags: Sequence[str] = ()
    due: timedelta | datetime | None = None


class ReportedEvent(Event):
    """An event as a library has reported it in this `line`."""

    line: dict[str, Any]

    @property
    def fields(self) -> dict[str, bytes]:
        return self.line["fields"]

    @property
    def deliveries(self) -> int:
        return self.line["deliveries"]


class OpenedEvent(ReportedEvent):
    """An event with personal fields. Its `data` is the one that the library has given, or raises that one's error."""

    @property
    def data(self) -> Any:
        if "data_error" in self.line:
            raise decode_error(self.line["data_error"])
        return self.line["data"]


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
        case Marked() | Personal():
            content = {"sealed": True} if value.is_sealed else {"value": encode(value.value)}
            return tagged("Personal", value, "subject") | content
        case Draft():
            return tagged("NewEvent", value, *(field.name for field in dataclasses.fields(value)))
        case NewEvent():
            metadata = value.metadata if isinstance(value.metadata, dict | None) else to_bytes(value.metadata)
            return tagged("NewEvent", value, "stream", "type", "tags", "due") | \
                encode({"payload": payload_of(value), "metadata": metadata})
        case Query() | Group() | Erased():
            return tagged(type(value).__name__, value, *(field.name for field in dataclasses.fields(value)))
        case Event():
            return tagged("Event", value, *EVENT_FIELDS, "stream", "fields", "deliveries") | opened(value)
        case Erasure() | Outcome():
            return tagged(type(value).__name__, value, *value._fields)
        case Batch():
            return tagged("Batch", value, *value._fields, "after", "full_checkpoint", "forgotten")
        case Versions():
            return tagged("Versions", value, "position") | {"value": list(value)}
        case dict():
            return {name: encode(item) for name, item in value.items()}
        case list() | tuple():
            return list(map(encode, value))
    return {"$": "function"} if callable(value) else value


def payload_of(event: NewEvent) -> bytes:
    """Only a client can encode a payload with personal fields. In an Outcome, the suite ignores such a payload."""
    try:
        return to_bytes(event.payload)
    except (TypeError, ValueError):
        return b""


def opened(event: Event) -> dict[str, Any]:
    """Returns the `data` or the `data_error` of an event with personal fields, and nothing for any other."""
    if b"sealed_version" not in event.metadata:
        return {}
    try:
        return {"data": encode(event.data)}
    except Exception as error:
        return {"data_error": encode_error(error)}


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
            is_opened = {"data", "data_error"} & fields.keys()
            event = (OpenedEvent if is_opened else ReportedEvent)(row, fields["stream"])
            event.line = fields
            return event
        case "Personal":
            return Marked(fields["subject"], value, fields.get("sealed", False))
        case "NewEvent" if "encoding" in fields:
            return Draft(**fields)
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
    if kind is errors.ForgottenError:
        error = kind(line["subject"])
        error.subject, error.args = line["subject"], (line["message"],)
        return error
    error = kind(line["code"], line["text"], "") if "code" in line else kind(line["message"])
    vars(error).update((name, line[name]) for name in ERROR_FIELDS if name in line)
    return error
