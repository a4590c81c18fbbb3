#!/usr/bin/env python3
"""Checks the documents: README.md, ARCHITECTURE.md, docs/ and the others.

Their tables of commands, configuration keys and errors come from the code's own lists, as do each command's syntax and
permission in docs/reference/commands.md; `--write` renews them. Links must lead somewhere, and so must the pages that
programs print. Commands, keys and files that a document names must exist.
`--snippets` lists the programs in the documents, and why some aren't run; tests/wire/test_documents.py runs the
others."""

import glob
import os
import re
import sys
import textwrap

import tidy

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
DOCUMENTS = sorted(os.path.relpath(path, ROOT)
                   for pattern in ("*.md", "docs/*.md", "docs/*/*.md", "tests/README.md", "tests/bench/README.md")
                   for path in glob.glob(os.path.join(ROOT, pattern)))
LINE_COLUMNS_MAX = 120
# These commands have a row in the reference, and no section.
AS_IN_REDIS = ["MULTI", "DISCARD", "UNWATCH", "UNLINK", "TYPE", "TTL", "PTTL", "OBJECT", "MEMORY", "AUTH", "PING",
               "ECHO", "SELECT", "ROLE", "UNSUBSCRIBE", "PSUBSCRIBE", "PUNSUBSCRIBE", "RESET", "QUIT", "CONFIG",
               "COMMAND", "HELP", "TIME"]


def read(*path):
    with open(os.path.join(ROOT, *path), encoding="utf-8") as file:
        return file.read()


def rows(text, *macros):
    """Arguments of each MACRO(...) in a .def file, strings unquoted, comments left out."""
    text = re.sub(r"/\*.*?\*/", "", text, flags=re.S)
    for match in re.finditer(r"^(%s)\(((?:\"(?:\\.|[^\"\\])*\"|[^\"()]|\([^()]*\))*)\)" % "|".join(macros),
                             text, re.M):
        parts = re.findall(r"\s*((?:\s*\"(?:\\.|[^\"\\])*\")+|[^,\"]*?)\s*(?:,|$)", match[2])
        values = []
        for part in parts[:-1] if parts and parts[-1] == "" else parts:
            strings = re.findall(r"\"((?:\\.|[^\"\\])*)\"", part)
            values.append("".join(strings) if strings else part)
        yield match[1], values


def cell(text):
    return text.replace("|", "\\|")


def commands():
    groups = {}
    for _, row in rows(read("netd", "commands", "commands.def"), "COMMAND"):
        anchor = "as-in-redis" if row[0] in AS_IN_REDIS else row[0].lower()
        groups.setdefault(row[6], []).append(f"[`{row[0]}`](#{anchor})")
    lines = [f"| {group} | {', '.join(links)} |" for group, links in groups.items()]
    return ["| group | commands |", "|---|---|", *lines]


def config_keys():
    """Each key with its type, default and meaning."""
    for macro, row in rows(read("common", "config.def"), "TOP", "KEY"):
        section, row = ("", row) if macro == "TOP" else (row[0] + ".", row[1:])
        yield section + row[0], row[1], row[2], row[5]


def config():
    out, idle = ["| key | type | default | description |", "|---|---|---|---|"], []
    for key, kind, default, meaning in config_keys():
        if meaning.startswith("accepted for compatibility"):
            idle.append(f"`{key}`")
        else:
            out.append(f"| `{key}` | {kind} | {f'`{default}`' if default else ''} | {cell(meaning)} |")
    note = f"{', '.join(idle)} are accepted only for compatibility with the original SierraDB: leave them out."
    return [*out, "", *wrap(note, LINE_COLUMNS_MAX, "")]


def metrics():
    out = ["| metric | description |", "|---|---|"]
    for _, (name, kind, label, _, _, meaning) in rows(read("common", "metrics.def"), "METRIC"):
        implied = kind.lower() == ("counter" if name.endswith("_total") else "gauge")
        shown = f"`{name}{{{label}}}`" if label else f"`{name}`"
        out.append(f"| {shown}{'' if implied else f' ({kind.lower()})'} | {cell(meaning)} |")
    return out


EFFECT = {
    "NONE": ("no", "not as it is"),
    "RETRY": ("no", "yes, after a short delay"),
    "UNKNOWN": ("unknown", "yes, with the same event id or idempotency key"),
}
# Errors that never reach a client: of the command line, the start, or inside a process.
INTERNAL = {"ERR_OK", "ERR_CONFIG", "ERR_LOCKED", "ERR_TRUNCATED", "ERR_AGAIN"}
# Codes that netd sends itself, most as Redis does; they aren't in err.def.
OTHER_CODES = {"NOPERM", "EXECABORT", "BUSYGROUP", "NOPROTO", "UNBLOCKED", "SKIPPED"}
# In place of default messages that a client's author can't act on.
MEANINGS = {"TRYAGAIN": "the node is overloaded, the leader is changing, or another transaction holds a key",
            "READERR": "stored data is corrupt"}


def errors():
    out = ["| code | meaning | events stored? | retry? |", "|---|---|---|---|"]
    merged = {}
    for _, row in rows(read("common", "err.def"), "ERR"):
        name, code, kind, text = row
        texts = merged.setdefault((code, kind), []) if name not in INTERNAL else [text]
        if text not in texts:
            texts.append(text)
    for (code, kind), texts in merged.items():
        out.append(f"| `-{code}` | {MEANINGS.get(code, '; '.join(texts))} | {EFFECT[kind][0]} | {EFFECT[kind][1]} |")
    return out


def operator_commands():
    out = ["| command | description |", "|---|---|"]
    for _, row in rows(read("supervisor", "operator", "commands.def"), "COMMAND"):
        out.append(f"| `{cell(f'sierradb {row[0]} {row[2]}'.strip())}` | {cell(row[3])} |")
    return out


def as_in_redis():
    """The commands that need no section of their own."""
    out = ["| command | description | categories |", "|---|---|---|"]
    table = read("netd", "commands", "commands.def")
    known = {row[0]: row for _, row in rows(table, "COMMAND")}
    for name in AS_IN_REDIS:
        row = known[name]
        flags = [sub[2] for _, sub in rows(table, "SUBCOMMAND") if sub[0] == name and sub[1] != "HELP"] or [row[9]]
        needs = "none" if "COMMAND_NO_AUTH" in row[4] else " or ".join(dict.fromkeys(map(categories, flags)))
        out.append(f"| `{cell(f'{name} {row[8]}'.strip())}` | {cell(row[7])} | {needs} |")
    return out


REFERENCE = "docs/reference/commands.md"
# Table -> the document that has it.
TABLES = {"commands": (commands, REFERENCE), "as in Redis": (as_in_redis, REFERENCE),
          "configuration": (config, "docs/reference/configuration.md"),
          "errors": (errors, REFERENCE), "metrics": (metrics, "docs/reference/metrics.md"),
          "operator commands": (operator_commands, "docs/reference/command-line.md")}


def replace_table(document, name, lines):
    """Puts the lines between the marks of a table."""
    begin, end = f"<!-- begin: {name} -->\n", f"<!-- end: {name} -->"
    before, rest = read(document).split(begin, 1)
    old, after = rest.split(end, 1)
    new = "\n".join(lines) + "\n"
    if old != new:
        with open(os.path.join(ROOT, document), "w", encoding="utf-8") as file:
            file.write(before + begin + new + end + after)


def check_tables(write):
    """The tables that are out of step; with `write` they are renewed."""
    for name, (make, document) in TABLES.items():
        text, table = read(document), "\n".join(make())
        marks = f"<!-- begin: {name} -->\n", f"<!-- end: {name} -->"
        if not all(mark in text for mark in marks):
            yield f"{document} has no table {name}"
        elif write:
            replace_table(document, name, make())
        elif f"{marks[0]}{table}\n{marks[1]}" not in text:
            yield f"{document}: the table {name} is out of step: tests/doc_tables.py --write"


KEY_RIGHTS = {"KEY_READ": "read", "KEY_WRITE": "write", "KEY_READ | KEY_WRITE": "read and write", "0": "read or write"}


def categories(flags):
    return " ".join(f"`@{name.lower()}`" for name in re.findall(r"IN_(\w+)", flags))


def reference_head(row, subcommands, needs):
    """What commands.def knows of a command: syntax, summary and permission."""
    name, key, summary, syntax, flags, right, finder = row[0], row[5], *row[7:12]
    # A command with subcommands has a line for each; "|" also separates the values of an argument.
    names = "|".join(sub for sub, _ in subcommands)
    forms = re.split(rf"\|(?=(?:{names})\b)", syntax) if subcommands and not syntax.startswith("[") else [syntax]
    lines = ["```"]
    for form in forms:
        line = re.sub(r"\[(?:[^][]|\[[^][]*\])*\]", lambda match: match[0].replace(" ", "\0"), f"{name} {form}")
        lines += [part.replace("\0", " ") for part in wrap(line, 100, "    ")]
    if "COMMAND_NO_AUTH" in row[4]:
        permission = "none; also allowed before authentication"
    elif subcommands:
        alike = {}
        for sub, its_flags in subcommands:
            alike.setdefault(categories(its_flags), []).append(f"`{sub.lower()}`")
        each = " and ".join(f"{', '.join(subs)} ({which})" for which, subs in alike.items())
        permission = f"`+{name.lower()}`, or `+{name.lower()}|subcommand` for {each}"
    else:
        permission = f"`+{name.lower()}` ({categories(flags)})"
    if key != "0" or finder != "NULL":
        permission += f"; {KEY_RIGHTS[right]} access to its keys"
    elif right != "0":
        permission += f"; sees only streams with {KEY_RIGHTS[right]} access"
    if row[6] == "deletion":
        permission += ", which must match `deletion.streams`"
    permission = "; ".join([permission, *needs])
    if "COMMAND_NO_MULTI" in row[4]:
        summary += " Not allowed in a transaction."
    text = wrap(summary, LINE_COLUMNS_MAX, "")
    return [*lines, "```", *text, "", *wrap(f"* **Permission:** {permission}.", LINE_COLUMNS_MAX, "  ")]


def wrap(text, columns, indent):
    return textwrap.wrap(text, columns, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)


def check_reference(write):
    """Each command has a section: a head from commands.def, then its reply, errors and cost in prose."""
    table = read("netd", "commands", "commands.def")
    known = {row[0]: row for _, row in rows(table, "COMMAND") if row[0] not in AS_IN_REDIS}
    text = before = read(REFERENCE)
    for name in sorted(set(re.findall(r"^### ([A-Z]+)$", text, re.M)) - set(known)):
        yield f"{REFERENCE}: there is no command {name}"
    for name, row in known.items():
        section = re.search(rf"^### {name}\n(.*?)(?=^#|\Z)", text, re.M | re.S)
        if not section or not re.search(r"^\* \*\*Reply:.*^\* \*\*Errors:.*^\* \*\*Cost:", section[1], re.M | re.S):
            yield f"{REFERENCE}: {name} needs a section with Reply, Errors and Cost"
            continue
        subcommands = [sub[1:] for _, sub in rows(table, "SUBCOMMAND") if sub[0] == name and sub[1] != "HELP"]
        needs = [need[2] for _, need in rows(table, "NEEDS") if need[0] == name]
        head = "\n".join(reference_head(row, subcommands, needs)) + "\n"
        begin, end = section.start(1), text.index("* **Reply:", section.start(1))
        if text[begin:end] != head and not write:
            yield f"{REFERENCE}: {name} is out of step: tests/doc_tables.py --write"
        text = text[:begin] + head + text[end:]
    if write and text != before:
        with open(os.path.join(ROOT, REFERENCE), "w", encoding="utf-8") as file:
            file.write(text)


FENCE = re.compile(r"^```(\w*)(?: ([^\n]*))?\n(.*?)^```$", re.M | re.S)
# One example in several languages has a <details> for each. A forge folds them, and the site shows them as tabs.
TAB_START = "</summary>\n\n"
REST_OF_TABS = re.compile(r"\n</details>\n(?:<details>.*?^</details>\n)*", re.M | re.S)


class Snippet:
    """A fenced block. Its first line is ```LANGUAGE, or ```LANGUAGE no-run: WHY. A ```text block right behind it, or
    behind the last of its tabs, is what it prints."""

    def __init__(self, document, text, match):
        self.language, self.note, self.body = match[1], match[2] or "", match[3]
        self.place = f"{document}:{text.count(chr(10), 0, match.start()) + 1}"
        self.is_tab = text.endswith(TAB_START, 0, match.start())
        end = REST_OF_TABS.match(text, match.end()).end() if self.is_tab else match.end()
        behind = FENCE.match(text, end + 1)
        self.output = behind[3] if behind and behind[1] == "text" else None

    @property
    def why_not(self):
        if self.is_tab and self.language != "python":
            return "needs its library; tests/libraries/test_packages.py runs it"
        return self.note.partition("no-run:")[2].strip()


def snippets(document):
    return snippets_in(document, read(document))


def snippets_in(document, text):
    return [Snippet(document, text, match) for match in FENCE.finditer(text) if match[1] not in ("", "text")]


def anchors(document):
    """GitHub's names of a document's headings."""
    headings = re.findall(r"^#+ (.*)$", FENCE.sub("", read(document)), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def check_links(document):
    for target in re.findall(r"\]\(([^)\s]+)\)", FENCE.sub("", read(document))):
        if re.match(r"[a-z]+:", target):
            continue
        path, _, anchor = target.partition("#")
        path = os.path.normpath(os.path.join(os.path.dirname(document), path)) if path else document
        if not os.path.exists(os.path.join(ROOT, path)):
            yield f"{document}: {target} leads nowhere"
        elif anchor and anchor not in anchors(path):
            yield f"{document}: {path} has no heading #{anchor}"


def known_words():
    """Everything in capitals that the protocol knows: commands, their options, codes of errors."""
    table = read("netd", "commands", "commands.def") + read("common", "err.def")
    return set(re.findall(r"\b[A-Z][A-Z_]{2,}\b", table)) | OTHER_CODES | {"ASSERT"}


def check_names(document, words, keys):
    """Commands, configuration keys and files that stand in `code`; in "Where to start" what a file is said to have."""
    text = FENCE.sub("", read(document))
    sections = {key.partition(".")[0] for key in keys if "." in key}
    operators = {row[0].partition(" ")[0] for _, row in
                 rows(read("supervisor", "operator", "commands.def"), "COMMAND")}
    for code in re.findall(r"`([^`\n]+)`", text):
        command = re.match(r"-?(E[A-Z]{3,}|[A-Z]{4,})(?= |$)", code)
        if command and command[1] not in words and not command[1].startswith("SIG"):
            yield f"{document}: there is no command or error {command[1]}"
        operator = re.match(r"sierradb (?:-d \w+ )?([a-z]+)", code)
        if operator and operator[1] not in operators:
            yield f"{document}: there is no sierradb {operator[1]}"
        key = re.fullmatch(r"([a-z]+)\.[a-z_]+", code)
        if key and key[1] in sections and code not in keys and not code.endswith((".c", ".h", ".py", ".def", ".md")):
            yield f"{document}: there is no configuration key {code}"
        path = re.fullmatch(r"([a-z_]+/[\w./-]*\w)/?(?: .*)?", code)
        if path and os.path.isdir(os.path.join(ROOT, path[1].partition("/")[0])) and \
                not path[1].startswith(("build/", "data/")) and not os.path.exists(os.path.join(ROOT, path[1])):
            yield f"{document}: there is no {path[1]}"
    for word, path in re.findall(r"^\| .*\? \| `([^`]+)` \| `([^`]+)` \|", text, re.M):
        if not os.path.exists(os.path.join(ROOT, path)) or word not in read(path):
            yield f"{document}: {path} doesn't speak of {word}"


def check_mentions():
    """Pages that the programs print, or that comments, scripts and tests name."""
    for source in tidy.files():
        with open(os.path.join(ROOT, source), encoding="utf-8", errors="replace") as file:
            named = set(re.findall(r"(?<![\w/])(docs/[a-z/-]+\.md)(?:#([a-z0-9-]+))?", file.read()))
        for path, anchor in sorted(named):
            if not os.path.exists(os.path.join(ROOT, path)):
                yield f"{source}: {path} leads nowhere"
            elif anchor and anchor not in anchors(path):
                yield f"{source}: {path} has no heading #{anchor}"


def check_lines(document):
    lines = read(document).splitlines()
    fenced = False
    for number, line in enumerate(lines, 1):
        fenced ^= line.startswith("```")
        if len(line) > LINE_COLUMNS_MAX and not fenced and not line.startswith("|"):
            yield f"{document}:{number}: {len(line)} columns, {LINE_COLUMNS_MAX} are allowed"


def list_snippets():
    for document in DOCUMENTS:
        for snippet in snippets(document):
            print(f"{snippet.place}: {snippet.language}:", f"not run: {snippet.why_not}" if snippet.why_not else "run")


def main():
    if "--snippets" in sys.argv[1:]:
        list_snippets()
        return 0
    words, keys = known_words(), {key for key, *_ in config_keys()}
    results = [list(check("--write" in sys.argv[1:])) for check in (check_tables, check_reference)]
    results.append(list(check_mentions()))
    for document in DOCUMENTS:
        results += [list(check) for check in (check_links(document), check_names(document, words, keys),
                                              check_lines(document))]
    problems = sum(results, [])
    print("\n".join(problems), end="\n" if problems else "")
    print(f"{len(results)} checks, {len(problems)} problems")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
