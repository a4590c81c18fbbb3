"""Defines Personal, the wrapper that marks a field of an event as personal, and the tally of its readings.

A personal value belongs to a subject, a person with a key of their own. Codecs know no keys, and write the *open form*,
`{"$personal": subject, "value": …}`, in which null means forgotten. The client *seals* each one that has a value: it
stores `{"$sealed": "subject:box"}` instead, where the box is the encrypted value.

Nothing but a *reading* of `value` reveals a value. While an event is encoded, a Tally notes each reading, and the event
is refused unless its bytes have exactly one open form for each. So no serialiser can store a value plain in silence.
The library's own checks use `peek`, which doesn't count.

A fold that may store a snapshot notes its *exposure*: whether anything in it has looked at a value, in any way."""

import contextlib
import copy
import logging
import re
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Sized
from contextvars import ContextVar
from numbers import Number
from typing import Any, NamedTuple, NoReturn, Self, final

from .errors import MisuseError

SUBJECT = re.compile(r"[A-Za-z0-9_.{}-]{1,128}")
OPEN, VALUE, SEALED = "$personal", "value", "$sealed"
HASH_TAG = re.compile(r"\{[^}]+\}")
# A missing id follows at most a short word, so that no random id is refused by chance.
MISSING_ID = re.compile(r"(?:^|[-_.])[A-Z]?[a-z]{0,12}(undefined|null|None)$")
COMPARED = "a Personal is compared with a plain string or number, which it never equals"
TESTED = "a Personal is always true, even if its value is false, zero or empty"
logger = logging.getLogger("sierradb")


class Reading(NamedTuple):
    """What a reading of a value and the open form that it accounts for must have in common."""

    subject: str
    is_null: bool


class Tally:
    """Notes the readings of personal values within a `with` block, in this thread or task.

    `withheld` has the JSON for each placeholder that `forms.withhold` has given to a serialiser instead of a value."""

    __slots__ = "_token", "readings", "withheld"

    def __init__(self) -> None:
        self.readings: list[Reading] = []
        self.withheld: dict[bytes, bytes] = {}

    def __enter__(self) -> Self:
        self._token = current_tally.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        current_tally.reset(self._token)


current_tally: ContextVar[Tally | None] = ContextVar("sierradb_tally", default=None)


class Exposure:
    """Notes whether a personal value is looked at within its `with` blocks. An enclosing Exposure notes that too."""

    __slots__ = "_token", "is_exposed"

    def __init__(self) -> None:
        self.is_exposed = False

    def __enter__(self) -> None:
        self._token = current_exposure.set(self)

    def __exit__(self, *_: object) -> None:
        current_exposure.reset(self._token)
        if self.is_exposed and (outer := current_exposure.get()):
            outer.is_exposed = True


current_exposure: ContextVar[Exposure | None] = ContextVar("sierradb_exposure", default=None)
# Codecs know no client. This tells them that some client of the process has a secret, so personal fields are in use.
secret_in_use = threading.Event()
is_checking: ContextVar[bool] = ContextVar("sierradb_is_checking", default=False)
given_warnings: set[str] = set()


@final
class Personal[T]:
    """A value that is encrypted with its subject's key, and reads as None once that subject is forgotten.

    Printing hides the value, and serialisers that don't know this class can't reach it. What you copy out of `value`
    is no longer protected."""

    __slots__ = "_box", "_reveal", "_subject"
    __iter__ = None  # `__getitem__` would otherwise make it iterable

    def __init__(self, subject: str, value: T | None) -> None:
        self._subject = checked_subject(subject)
        self._reveal: Callable[[], T | None] = lambda: value
        self._box: str | None = None

    @property
    def subject(self) -> str:
        """The id of the person whose key encrypts the value. It is stored plain."""
        return self._subject

    @property
    def value(self) -> T | None:
        """The value, or None if the subject is forgotten. Raises DecodingError if the field is still sealed."""
        value: T | None = peek(self)
        if tally := current_tally.get():
            tally.readings.append(Reading(self._subject, value is None))
        return value

    @property
    def is_forgotten(self) -> bool:
        """Tells whether the value is gone. Raises DecodingError if the field is still sealed."""
        return peek(self) is None

    @property
    def is_sealed(self) -> bool:
        """Tells whether a client with `secrets=[]` has read the field, so that only its subject is known."""
        return self._box is not None

    def __getitem__(self, name: str) -> Any:
        """Answers to the names of the open form, so that a downcast can treat it as one."""
        if name not in (OPEN, VALUE):
            raise KeyError(name)
        return self.value if name == VALUE else self._subject

    def get(self, name: str, default: Any = None) -> Any:
        """Answers to the names of the open form, as a dictionary does. Any other name raises, despite a default."""
        return self[checked_name(name)]

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Personal):
            if isinstance(other, str | Number):
                warn_of_missing_value(COMPARED)
            return NotImplemented
        if (self._subject, self._box) != (other._subject, other._box):
            return False
        return self.is_sealed or bool(peek(self) == peek(other))

    def __bool__(self) -> bool:
        """A field is always true, so that `if field` tells it from None and reveals nothing."""
        value = None if self.is_sealed else self._reveal()
        if (isinstance(value, Number) and not value) or (isinstance(value, Sized) and is_empty(value)):
            warn_of_missing_value(TESTED)
        return True

    def __hash__(self) -> int:
        return hash(self._subject)

    def __repr__(self) -> str:
        state = "sealed" if self.is_sealed else "forgotten" if self.is_forgotten else "hidden"
        return f"Personal({self._subject!r}, <{state}>)"

    def __copy__(self) -> Personal[T]:
        return self

    def __deepcopy__(self, memo: dict[int, Any]) -> Personal[T]:
        return converted(self, lambda value: copy.deepcopy(value, memo))

    def __reduce_ex__(self, protocol: object) -> NoReturn:
        raise MisuseError("a Personal can't be pickled, because the copy would outlive `forget`: keep its subject")

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: Any) -> Any:
        from .pydantic import schema_of

        return schema_of(source, handler)


class OpenForm(dict[str, Any]):
    """The open form that an upcaster gets. It doesn't print its value, and `get` answers only to its two names."""

    __slots__ = ()

    def get(self, name: str, default: Any = None) -> Any:
        """Returns the subject or the value."""
        return self[checked_name(name)]

    def __repr__(self) -> str:
        return f"{{{OPEN!r}: {super().get(OPEN)!r}, {VALUE!r}: <hidden>}}"


def is_empty(value: Sized) -> bool:
    """Tells whether the value has no items. A NumPy array without dimensions has no length, and isn't empty."""
    try:
        return len(value) == 0
    except TypeError:
        return False


@contextlib.contextmanager
def checking() -> Iterator[None]:
    """Marks the library's own comparisons of an application's objects, which get no warning about `.value`."""
    token = is_checking.set(True)
    try:
        yield
    finally:
        is_checking.reset(token)


def warn_of_missing_value(mistake: str) -> None:
    """Warns once of code that treats a field as its value. The place is that of the caller of Personal's method."""
    if mistake not in given_warnings and not is_checking.get():
        given_warnings.add(mistake)
        frame = sys._getframe(1)
        frame = frame.f_back or frame
        logger.warning("%s: use its `.value` (%s:%s)", mistake, frame.f_code.co_filename, frame.f_lineno)


def checked_name(name: str) -> str:
    """Refuses a name that an open form lacks, since a None in its place would read as a forgotten value."""
    if name not in (OPEN, VALUE):
        raise MisuseError(f'a personal field has only the names {OPEN} and {VALUE}: look within its ["{VALUE}"]')
    return name


def is_subject(subject: object) -> bool:
    """Tells whether this is a valid subject."""
    return isinstance(subject, str) and SUBJECT.fullmatch(subject) is not None


def checked_subject(subject: str) -> str:
    """Returns a subject as a plain string. The error doesn't quote it, since it may be a value in the wrong place."""
    if not is_subject(subject):
        raise MisuseError("a subject has 1 to 128 letters, digits or characters of _.-{}, such as a random id")
    return str.__str__(subject)


def check_ids(subjects: Iterable[str]) -> None:
    """Refuses new values for a subject that was made of a missing id, since many people would share its key."""
    for subject in subjects:
        if found := MISSING_ID.search(HASH_TAG.sub("", subject, count=1)):
            raise MisuseError(
                f"a subject ends in {found[1]}, so its id seems to be missing, and one `forget` would hit many people: "
                "give Personal the person's id"
            )


def is_open_form(plain: object) -> bool:
    """Tells whether parsed JSON is an open form."""
    return isinstance(plain, dict) and len(plain) == 2 and VALUE in plain and is_subject(plain.get(OPEN))


def peek(personal: Personal[Any]) -> Any:
    """Returns the value without noting a reading. A fold still notes its exposure."""
    if exposure := current_exposure.get():
        exposure.is_exposed = True
    return personal._reveal()


def converted(personal: Personal[Any], convert: Callable[[Any], Any]) -> Personal[Any]:
    """Returns the field with its value in another form. One that is sealed or forgotten has none to convert."""
    if personal._box is not None or (value := personal._reveal()) is None:
        return personal
    if (result := convert(value)) is None:
        raise MisuseError("a personal value would become null, which means forgotten: give it a form that JSON has")
    return personal_of(personal._subject, result)


def personal_of(subject: str, value: Any) -> Personal[Any]:
    """Makes a field without checking its subject again, which would slow a replay down."""
    personal: Personal[Any] = object.__new__(Personal)
    personal._subject, personal._reveal, personal._box = subject, lambda: value, None
    return personal


def still_sealed(subject: str, box: str, failure: Callable[[], Exception]) -> Personal[Any]:
    """Returns a field whose box hasn't been opened. Each use of its value raises a `failure`."""

    def refuse() -> NoReturn:
        raise failure()

    personal: Personal[Any] = Personal(subject, None)
    personal._reveal, personal._box = refuse, box
    return personal
