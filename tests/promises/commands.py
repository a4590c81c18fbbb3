"""Checks that the model test covers each command of netd/commands/commands.def, so that none is added without it.

A command counts as covered if its name is a string constant in another module of this folder. Any other command must be
listed in EXEMPT, under its reason."""

import ast
import re
from pathlib import Path

HERE = Path(__file__).parent
TABLE = HERE.parent.parent / "netd/commands/commands.def"
EXEMPT = {
    "it concerns only its own connection": "AUTH CLIENT DISCARD ECHO ECONSISTENCY EUNSUB HELLO QUIT RESET SELECT",
    "it describes the server, and no event": "ACL COMMAND CONFIG ECLUSTER ELEADER ESTATUS INFO TIME",
    "it prints a text of help": "HELP XGROUP|HELP XINFO|HELP",
    "it is for Sentinel's clients": "PSUBSCRIBE PUNSUBSCRIBE ROLE SENTINEL SUBSCRIBE UNSUBSCRIBE",
    "its reply follows from that of EXISTS": "MEMORY OBJECT PTTL TTL",
    "it is an overview for people, and may be incomplete":
        "DBSIZE ENAMES ESCHEDULES ESTREAMS XINFO|CONSUMERS XINFO|GROUPS",
    "it settles a transaction whose commit record is lost, which takes corruption": "ETRANSACTIONS",
}


def exempt() -> set[str]:
    return {name for names in EXEMPT.values() for name in names.split()}


def defined() -> set[str]:
    """Returns the names of all commands, and those of subcommands in the form XGROUP|CREATE."""
    table = TABLE.read_text(encoding="utf-8")
    subcommands = re.findall(r'^SUBCOMMAND\("(\w+)", "([-\w]+)"', table, re.M)
    return {*re.findall(r'^COMMAND\("(\w+)"', table, re.M), *(f"{name}|{sub}".upper() for name, sub in subcommands)}


def with_rules() -> set[str]:
    """Returns the commands that aren't exempt, which the model must send."""
    return {name for name in defined() if not {name, name.partition("|")[0]} & exempt()}


def problems() -> list[str]:
    words = {node.value for path in HERE.glob("*.py") if path.name != "commands.py"
             for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))) if isinstance(node, ast.Constant)}
    return [*(f"{name} has no rule in tests/promises, and no exemption in its commands.py"
              for name in sorted(with_rules()) if not set(name.split("|")) <= words),
            *(f"{name} is exempt, but is no command" for name in sorted(exempt() - defined()))]
