"""Defines the filter by which the server selects among the events of an ordered key, such as `$all`.

An event passes if it has one of the `types`, all of the `tags`, and a stream whose name fits a pattern of `match`. An
empty list sets no condition. An erased event has lost its type and tags, so only its stream's name can rule out that a
reader has had it."""

import re
from collections.abc import Iterable

from .keys import bare_name
from .model import Query, Word
from .reading import is_ordered

WILDCARD = re.compile(r"[*?[\\]")


def texts_of(option: str, given: Iterable[str]) -> tuple[str, ...]:
    """Returns an option's strings. Refuses a bare string, whose letters would each count as one."""
    if isinstance(given, Iterable) and not isinstance(given, str):
        texts = tuple(given)
        if all(isinstance(text, str) for text in texts):
            return texts
    raise TypeError(f"expected a list of strings as `{option}`, not {given!r:.100}")


class Filter:
    """The conditions of one read. `words` has them as ESCAN takes them, and is empty if there are none."""

    def __init__(self, source: str | Query, types: Iterable[str], tags: Iterable[str], match: Iterable[str]) -> None:
        self.types, self.tags, self.match = texts_of("types", types), texts_of("tags", tags), texts_of("match", match)
        self.words: list[Word] = Query("", types=self.types, tags=self.tags, match=self.match).words()
        if self.words and not (isinstance(source, str) and is_ordered(source)):
            raise ValueError(
                "`types`, `tags` and `match` apply to $all, $ce-NAME, $et-TYPE and $tag-TAG. For the streams of one "
                "partition key, put them into a Query"
            )
        self._beginnings = tuple(WILDCARD.split(pattern)[0] for pattern in self.match) or ("",)

    def may_have(self, stream: str) -> bool:
        """Tells whether events of this stream may have passed: its name has the literal beginning of a pattern."""
        return bare_name(stream).startswith(self._beginnings)
