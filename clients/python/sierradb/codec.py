"""Converts between an application's dataclasses and events with JSON payloads.

An event's metadata has its `schema_version`, which is 1 if absent. Decoding runs the upcasters, functions that each
turn one version's JSON into the next, and then builds the class. Encoding decodes its own result, and refuses an event
that would lose data, now or after `forget`. Snapshots, the cached states of folds, are never decoded as events.

Personal fields stay opaque in the encoded event, and the client seals them. A `dump` may keep each Personal, or read it
once for its open form. A downcast gets Personal objects, and may move or drop them. Upcasters get open forms, and
`load` gets Personal objects. No error about such an event has a foreign error's text, which may quote a value."""

import contextlib
import functools
import json
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any

from .discretion import summary_of
from .errors import DecodingError, MisuseError
from .forms import MARK, OpenPayload, captured, check_count, forms_in, may_have_forms, parsed, to_bytes
from .keys import has_snapshots
from .losses import find_loss
from .marks import check_all_marks, check_dumped, check_marks, check_no_forms, count_personals, personal_fields
from .model import Event, NewEvent, UnwrappedEvent
from .opening import PLAIN_WARNING
from .personal import Tally, check_ids
from .plain import from_plain, to_plain
from .reading import logger
from .unsealing import UnreadableError, Unsealer, reconciled, refuse_box, with_open_forms, with_personals

type Upcaster = Callable[[Any], Any]
# The library itself appends events of these types. The server's own types begin with $.
SYSTEM_TYPES = {"ScheduleCancelled", "CommandHandled"}
WARNINGS_MAX = 1000
# A new event is read back as if this many of its subjects were forgotten, each alone.
LONE_SUBJECTS_MAX = 4
DUMP_ADVICE = (
    "A dump must keep each Personal in its result, or write its open form. For pydantic, use `model_dump`. For "
    "msgspec, use `dump` and `load` of sierradb.msgspec."
)


@dataclass(slots=True)
class Schema:
    """How the events of one class are read and written."""

    kind: Any
    written_name: str
    upcasters: list[Upcaster] = field(default_factory=list)
    written_version: int | None = None  # None: the application hasn't chosen, so it is the newest
    downcast: Upcaster | None = None
    may_unwrap: bool = False  # the downcast may read personal values

    @property
    def newest(self) -> int:
        """Returns the schema version that the class has."""
        return len(self.upcasters) + 1


class Codec[E]:
    """An event's type is its class's name. `dump` and `load` replace the rules for dataclasses, as for pydantic.

    `encode` reads each event back, and raises TypeError if anything is lost. `reads_back=False` turns that off. An
    event that lacks a field and has an unknown one looks renamed. A `strict` codec refuses it; others only warn. The
    same holds for a value that your own `dump` stores in a changed form, such as a rounded time."""

    def __init__(
        self,
        *classes: type[E],
        dump: Callable[[E], Any] = to_plain,
        load: Callable[[Any, Any], E] = from_plain,
        reads_back: bool = True,
        strict: bool = False,
    ) -> None:
        self._dump, self._load, self._reads_back, self._is_strict = dump, load, reads_back, strict
        self._schemas = {kind.__name__: Schema(kind, kind.__name__) for kind in classes}  # by name and by alias
        self._ignored = set(SYSTEM_TYPES)
        self._warnings: set[str] = set()
        if len(self._schemas) < len(classes):
            raise ValueError("two of the classes have the same name")

    def upcaster(self, kind: type[E], version: int) -> Callable[[Upcaster], Upcaster]:
        """Decorates a function that turns the JSON of this schema version into that of the next. The first is 1."""

        def register(function: Upcaster) -> Upcaster:
            schema = self._schema_of(kind)
            if version != schema.newest:
                raise ValueError(f"expected the upcaster of {kind.__name__} from version {schema.newest} first")
            schema.upcasters.append(function)
            return function

        return register

    def alias(self, kind: type[E], name: str) -> None:
        """Reads the events of this other type as the class, too."""
        schema = self._schema_of(kind)
        if self._schemas.setdefault(name, schema) is not schema:
            raise ValueError(f"{name} is already the type of {self._schemas[name].kind.__name__}")

    def writes(
        self,
        kind: type[E],
        version: int,
        downcast: Upcaster | None = None,
        *,
        name: str | None = None,
        plain: bool = False,
    ) -> None:
        """Chooses the schema version and the type of new events, which all running instances must be able to read.

        `downcast` turns the JSON of the newest version into that of an older one. `name` also becomes an alias. Only
        with `plain` may the downcast read personal values. What it makes of them is stored unencrypted, for good.
        """
        schema = self._schema_of(kind)
        if version not in range(1, schema.newest + 1) or (downcast is None) != (version == schema.newest):
            raise ValueError(
                f"{kind.__name__} can be written in version {schema.newest}, or in an older one with a downcast. "
                "Register its upcasters first"
            )
        schema.written_version, schema.downcast, schema.written_name = version, downcast, name or kind.__name__
        schema.may_unwrap = plain
        self.alias(kind, schema.written_name)

    def ignore(self, *types: str) -> None:
        """Names the types that a fold may skip."""
        self._ignored.update(types)

    def encode(
        self,
        stream: str,
        value: E,
        *,
        metadata: Mapping[str, Any] | None = None,
        tags: Sequence[str] = (),
        due: timedelta | datetime | None = None,
    ) -> NewEvent:
        """Returns the event in the schema version that `writes` has chosen, or else in the newest."""
        schema, plain = self._schema_of(type(value)), self._dumped(value)
        version = schema.written_version or schema.newest
        if schema.written_version is None and version > 1:
            self._warn_once(
                f"{schema.written_name} is written in schema version {version}, which instances without its upcaster "
                "can't read: choose the version with Codec.writes"
            )
        plain, subjects = self._downcast(schema, schema.downcast, plain) if schema.downcast else (plain, ())
        check_ids(subjects)
        if self._reads_back:
            self._read_back(value, plain, schema, version)
        metadata = self._with_version(dict(metadata or {}), schema.written_name, version)
        make: Callable[..., NewEvent] = functools.partial(UnwrappedEvent, subjects=subjects) if subjects else NewEvent
        return make(stream, schema.written_name, plain, metadata=metadata or None, tags=tags, due=due)

    def decode(self, event: Event, *classes: type[E]) -> E | None:
        """Returns the event's value, or None for an unknown type such as `$erased`.

        If `classes` are given, all other types give None too. An unknown type gets a warning only in a read of one
        stream, since a read of many streams also meets other applications' events."""
        schema = self._schema_for(event)
        if schema is None and not classes and event.is_of_single_stream and self._is_unknown(event):
            self._warn_once(f"the unknown type {event.type} is skipped: name it in Codec.alias or Codec.ignore")
        if schema is None or (classes and not issubclass(schema.kind, classes)):
            return None
        meta = event.meta
        version = meta.get("schema_version", 1)
        if version not in range(1, schema.newest + 1):
            raise failure_of(event, f"it has the schema version {version!r}: upgrade this reader")
        renamings: list[str] = []
        if MARK in meta or personal_fields(schema.kind):
            value = self._decode_personal(event, schema, version, renamings, is_sealed=MARK in meta)
        else:
            try:
                value = self._upcast_and_load(schema, event.data, version, renamings)
            except Exception as error:
                raise failure_of(event, " ".join([repr(error), *getattr(error, "__notes__", [])[:1]])) from error
        if renamings and self._is_strict:
            raise failure_of(event, f"{renamings[0]}: add an upcaster")
        if renamings:
            self._warn_once(f"{renamings[0]}, so a default is read: if a field was renamed, add an upcaster")
        return value

    def evolver[S](self, evolve: Callable[[S, E], S]) -> Callable[[S, Event], S]:
        """Wraps a function of decoded events for use in a fold. An unknown type raises DecodingError."""

        @functools.wraps(evolve)
        def evolve_stored(state: S, event: Event) -> S:
            if self._schema_for(event) is None and self._is_unknown(event):
                raise failure_of(event, "its type is unknown: name it in Codec.alias or Codec.ignore")
            value = self.decode(event)
            return state if value is None else evolve(state, value)

        return evolve_stored

    def _dumped(self, value: E) -> Any:
        """Calls `dump`, and refuses a result in which a personal value might be plain."""
        (check_marks if self._dump is to_plain else check_all_marks)(value)
        try:
            with Tally() as tally:
                plain = self._dump(value)
        except (TypeError, ValueError, NotImplementedError) as error:
            if personal_fields(type(value)):
                error.add_note(DUMP_ADVICE)
            raise
        if tally.readings:
            check_no_forms(value)
            plain = captured(plain, tally)
        if self._dump is not to_plain and personal_fields(type(value)):
            check_dumped(type(value), data_of(plain))
        return plain

    def _downcast(self, schema: Schema, downcast: Upcaster, plain: Any) -> tuple[Any, tuple[str, ...]]:
        """Returns the downcast's result, and the subjects whose values it has read.

        A single reading could already copy a value, so only `plain=True` allows any."""
        with Tally() as tally:
            plain = downcast(plain)
        name = schema.kind.__name__
        if tally.readings and not schema.may_unwrap:
            raise MisuseError(
                f"the downcast of {name} reads a personal value, which `forget` then wouldn't reach: keep or drop the "
                "Personal as it is, or allow that with Codec.writes(…, plain=True)"
            )
        if tally.readings:
            self._warn_once(f"the downcast of {name} stores personal values plain, so `forget` won't reach them")
        return plain, tuple({reading.subject: None for reading in tally.readings if not reading.is_null})

    def _decode_personal(
        self, event: Event, schema: Schema, version: int, renamings: list[str], *, is_sealed: bool
    ) -> E:
        """Decodes an event that has or needs personal fields. Its error is raised where it gets no `__context__`."""
        data = event.data if is_sealed else None
        try:
            value = self._upcast_and_load(schema, data if is_sealed else event.data, version, renamings, is_sealed)
            if self._load is not from_plain:
                check_marks(value)
        except Exception as error:
            reason = discreet(error)
        else:
            if not is_sealed and has_plain_form(event.payload):
                self._warn_once(PLAIN_WARNING)
            return value
        raise failure_of(event, reason)

    def _upcast_and_load(
        self, schema: Schema, plain: Any, version: int, renamings: list[str] | None = None, is_personal: bool = False
    ) -> E:
        if upcasters := schema.upcasters[int(version) - 1 :]:
            stored, plain = plain, with_open_forms(plain) if is_personal else plain
            for upcast in upcasters:
                plain = upcast(plain)
            plain = reconciled(with_personals(plain), stored) if is_personal else with_personals(plain)
        load = functools.partial(from_plain, renamings=renamings) if self._load is from_plain else self._load
        return load(schema.kind, {} if plain is None else plain)

    def _read_back(self, value: E, plain: Any, schema: Schema, version: int) -> None:
        """Raises TypeError unless the JSON decodes to `value` again. `find_loss` returns the path of a difference."""
        name, tally, reason = type(value).__name__, Tally(), None
        try:
            with tally:
                text = to_bytes(plain) or b"{}"
            if tally.readings:
                check_count(forms_in(text), tally.readings)
            parse = parsed if tally.readings else json.loads
            back = self._upcast_and_load(schema, parse(text), version, None, bool(tally.readings))
        except Exception as error:
            if not (tally.readings or personal_fields(schema.kind)):
                where = getattr(error, "__notes__", [f"in {name}"])[0]
                raise TypeError(f"the value {where} couldn't be read again: {error!r}") from error
            reason = discreet(error)
        if reason:
            raise MisuseError(f"{name} couldn't be read again: {reason}. Check its annotations, dump and load")
        lost = find_loss(value, back, name, to_plain)
        if lost and self._dump is not to_plain and not (self._is_strict or schema.downcast):
            lost = find_loss(value, back, name, to_plain, parse(text))
            if not lost:
                self._warn_once(f"{name} is stored, but its dump or load changes a value")
        if lost:
            advice = "check its downcast and upcasters" if schema.downcast else "check its annotation"
            raise TypeError(f"{lost} would come back from JSON as another value: {advice}, or pass reads_back=False")
        if subjects := list({reading.subject: None for reading in tally.readings if not reading.is_null}):
            self._read_back_forgotten(text, schema, version, subjects, count_personals(back))

    def _read_back_forgotten(self, text: bytes, schema: Schema, version: int, subjects: list[str], count: int) -> None:
        """Refuses an event that `forget` would make unreadable, or leave with fewer than `count` personal fields."""
        name, alone = schema.kind.__name__, [{one} for one in subjects[:LONE_SUBJECTS_MAX] if len(subjects) > 1]
        for forgotten in set(subjects), *alone:
            try:
                back, reason = self._upcast_and_load(schema, parsed(text, forgotten), version, None, True), None
            except Exception as error:
                reason = discreet(error)
            if reason:
                raise MisuseError(
                    f"{name} couldn't be read after `forget`: {reason}. Let its validators, `__post_init__` and "
                    "upcasters accept a Personal whose value is None"
                )
            if count_personals(back) < count:
                raise MisuseError(
                    f"{name} would lose personal fields after `forget`, which makes those of a subject equal: keep "
                    "each one, in a list or a tuple instead of a set"
                )

    def _with_version(self, metadata: dict[str, Any], name: str, version: int) -> dict[str, Any]:
        """Sets the metadata's `schema_version`.

        A stated version that some class of the codec has is taken for a copy from another event, and is replaced. Any
        other value is the application's own data, and is refused. A codec that doesn't read back keeps that instead, or
        replaces it if the event's version isn't 1."""
        stated = metadata.get("schema_version", 1)
        is_own = stated != version and stated not in range(1, max(one.newest for one in self._schemas.values()) + 1)
        if is_own and version == 1 and not self._reads_back:
            return metadata
        if is_own and self._reads_back:
            raise TypeError(
                f"{name} is stored in schema version {version}, but its metadata.schema_version is {stated!r}: leave "
                "that out, and give the codec an upcaster for each older version"
            )
        return metadata if stated == version else metadata | {"schema_version": version}

    def _schema_for(self, event: Event) -> Schema | None:
        if isinstance(event, NewEvent):
            raise TypeError("expected a stored event, not a NewEvent: in a test, convert it with Event.of(event)")
        return None if is_snapshot(event) else self._schemas.get(event.type)

    def _is_unknown(self, event: Event) -> bool:
        return not (event.type.startswith("$") or event.type in self._ignored or is_snapshot(event))

    def _schema_of(self, kind: type[E]) -> Schema:
        schema = self._schemas.get(kind.__name__)
        if schema is None or schema.kind is not kind:
            raise TypeError(f"{kind.__name__} is none of the codec's classes: {', '.join(self._schemas)}")
        return schema

    def _warn_once(self, text: str) -> None:
        if text not in self._warnings and len(self._warnings) < WARNINGS_MAX:
            self._warnings.add(text)
            logger.warning("%s", text)


def is_snapshot(event: Event) -> bool:
    """Tells whether the event is a fold's snapshot. An application may have its own type `Snapshot` elsewhere."""
    return event.type == "Snapshot" and has_snapshots(event.stream)


def data_of(dumped: Any) -> Any:
    """Returns the result of a `dump` as JSON data, or None if it is a text in another format."""
    if not isinstance(dumped, OpenPayload | bytes | str):
        return dumped
    with Tally(), contextlib.suppress(ValueError):
        return parsed(to_bytes(dumped))
    return None


def has_plain_form(payload: bytes) -> bool:
    """Tells whether a stored payload has an open form with a value."""
    if not may_have_forms(payload):
        return False
    found: list[bool] = []
    with contextlib.suppress(UnreadableError):
        Unsealer(refuse_box, lambda: found.append(True)).data_of(payload)
    return bool(found)


def discreet(error: Exception) -> str:
    """Describes an error by its class and the field that `from_plain` has noted. Only the library's own keep a text."""
    fields = [note for note in getattr(error, "__notes__", []) if re.fullmatch(r"in \w+\.\w+", note)]
    return " ".join([summary_of(error, is_discreet=True), *fields[:1]])


def failure_of(event: Event, reason: str) -> DecodingError:
    """Returns an error that names the event."""
    return DecodingError(event.stream, event.version, event.type, reason)
