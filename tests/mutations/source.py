"""Finds the one-line mutations of a C file, for mutation testing.

Comments, strings and preprocessor lines are masked, and each function's body is split into conditions, values and
statements with an effect. Each may have an operator or a constant swapped (SWAPS). A condition may also become false,
and a statement be deleted. This is no C parser: it relies on a function's braces being in column 0."""

import collections
import hashlib
import re
from collections.abc import Iterator
from typing import NamedTuple

NOT_CODE = re.compile(r'/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\])*"|\'(?:\\.|[^\'\\])*\'|^#(?:\\\n|[^\n])*', re.S | re.M)
FUNCTION = re.compile(r"(\w+)\([^;{}]*\)\n\{\n(.*?)^\}", re.S | re.M)
BETWEEN_STATEMENTS = re.compile(r"(?:[\s{};]|else\b|do\b|case [^:]*:|\w+:)*")
# A keyword or a macro that governs the next statement.
HEAD = re.compile(r"(if|while|for|switch|\w*EACH\w*) ?\(")
DECLARATION = re.compile(r"\w+ \**\w|\w+ \(\*")
# These statements decide nothing: assertions, logs, metrics, and the release of memory, which sanitizers judge.
BOOKKEEPING = re.compile(r"(\(void\))?(ASSERT|UNREACHABLE|_Static_assert|log_(debug|info|warn|error|event)|buf_printf"
                         r"|snprintf|(\w+_)?(free|release))\(|\(void\)\w+$|\S*\b(counts|stats)(\.|->)"
                         r"|(static|break|continue|goto)\b|return$", re.S)
SWAPS = [(" < ", " <= "), (" <= ", " < "), (" > ", " >= "), (" >= ", " > "), (" == ", " != "), (" != ", " == "),
         (" &&", " ||"), (r" \|\|", " &&"), ("!(?!=)", ""), (r" [+-] 1\b", ""), (r" \+ (?!1\b)", " - "),
         (r"\bmin_(?=\w+\()", "max_"), (r"\bmax_(?=(u\d+|size)\()", "min_"), (r"\btrue\b", "false"),
         (r"\bfalse\b", "true")]


class Mutation(NamedTuple):
    """The text from `start` is `old`, and becomes `new`; an empty `new` deletes a statement. `statement` and `id` are
    hashes of texts, so they outlast changes elsewhere in the file."""

    id: str
    statement: str
    path: str
    line: int
    start: int
    old: str
    new: str
    is_expression: bool

    def __str__(self) -> str:
        return f"{self.id} {self.path}:{self.line}\n    - {one_line(self.old)}\n    + {one_line(self.new)}".rstrip()

    def switched(self, number: int) -> str:
        """C that behaves as `new` where mutation `number` is on."""
        if self.is_expression:
            return f"(mutation_is_on({number}) ? ({one_line(self.new)}) : ({self.old}))"
        if self.old[0].isupper():  # a macro, which may be no expression
            return f"do if (mutation_is_on({number})) {one_line(self.new)}; else {self.old}; while (0)"
        return f"mutation_is_on({number}) ? (void)({one_line(self.new) or 0}) : (void)({self.old})"


def digest(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:8]


def one_line(text: str) -> str:
    return re.sub(r"\s*\n\s*", " ", text)


def mutations_of(path: str, text: str) -> Iterator[Mutation]:
    code = NOT_CODE.sub(lambda found: re.sub(r"[^\n]", "_" if found[0][0] in "\"'" else " ", found[0]), text)
    for function in FUNCTION.finditer(code):
        if "invariants" in function[1]:
            continue
        seen: collections.Counter[str] = collections.Counter()
        for kind, start, end in parts(code, *function.span(2)):
            old = text[start:end]
            seen[one_line(old)] += 1
            statement = digest(path, function[1], one_line(old), seen[one_line(old)])
            changed = [old[:found.start()] + new + old[found.end():]
                       for pattern, new in SWAPS for found in re.finditer(pattern, code[start:end])]
            for new in changed + {"condition": ["false"], "value": [], "effect": [""]}[kind]:
                yield Mutation(digest(statement, one_line(new)), statement, path, text.count("\n", 0, start) + 1,
                               start, old, new, kind != "effect")


def parts(code: str, at: int, end: int) -> Iterator[tuple[str, int, int]]:
    """Yields the kind, start and end of each part of a function's body: each condition, each value that is returned or
    initialises a variable, and each statement that is there for its effect."""
    while (at := BETWEEN_STATEMENTS.match(code, at, end).end()) < end:
        if head := HEAD.match(code, at):
            stop = find_outside_brackets(code, head.end(), ")")
            if head[1] in ("if", "while"):
                yield "condition", head.end(), stop
        elif not BOOKKEEPING.match(code[at:(stop := find_outside_brackets(code, at, ";"))]):
            if code.startswith("return ", at):
                yield "value", at + len("return "), stop
            elif not DECLARATION.match(code, at):
                yield "effect", at, stop
            elif value := re.compile(r"[^=\[]* =\s+(?=[^\s{])").match(code, at, stop):
                yield "value", value.end(), find_outside_brackets(code, value.end(), ",;")
        at = stop + 1


def find_outside_brackets(code: str, at: int, wanted: str) -> int:
    depth = 0
    while depth > 0 or code[at] not in wanted:
        depth += (code[at] in "([{") - (code[at] in ")]}")
        at += 1
    return at
