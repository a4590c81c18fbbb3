"""Tests that the reference, ACL DRYRUN and the server agree on the permissions that each command needs.

Every form of every command is tried as each of USERS, and as a user who has only that command. A further user per
command gets exactly the rules that docs/reference/commands.md lists for it, and must be allowed to run it.

`Users` starts a node with a users file in Redis's ACL syntax. Its `client()` logs in as the given user, or as
`default`, who may do everything. `is_refused` recognises the error NOPERM. Only the streams `own-*` may be deleted, by
the node's settings."""

import re
from pathlib import Path

import pytest
from shared.replies import is_refused
from shared.users import Users

ROOT = Path(__file__).resolve().parents[3]
KEY = "7c9e6679-7425-40de-944b-e07fc1f90ae7"
# Each command has valid forms, among them one for each option that may need a permission. S is a stream.
FORMS = [line.split() for line in f"""
EAPPEND S E|EAPPEND S E COMMAND_HASH 1|EMAPPEND {KEY} S E
XADD S * a b|XADD S MAXLEN 1 * a b|XADD S MINID 1 * a b|XADD S MAXLEN ~ 1 * a b|XADD S ACKED MAXLEN = 1 * a b
ECOMMIT REQUEST r EVENT S E p|ECOMMIT REQUEST r EXPECT S empty|ECOMMIT REQUEST r COMMAND S c
ECOMMIT REQUEST r ACK S g 0-1@1|ECOMMIT REQUEST r UNLESS 1 {KEY}|ECOMMIT REQUEST r UNLESS 3 {KEY} MATCH own-*
EGET {KEY}|ESCAN S - +|ESCAN S - + STATE|ESCAN $all - + DELETIONS|ESCAN $ce-own - + DELETIONS
ESCAN $et-E - +|ESCAN $et-E - + DELETIONS|ESCAN $tag-a - + AFTER 0 DELETIONS|ESCAN $deletions-1 - +
EPSCAN 1 - +|EPSCAN 1 - + MATCH own-*|EQUERY {KEY}|EQUERY {KEY} MATCH own-*|EUNLESS {KEY} MATCH own-*
XRANGE S - +|XRANGE $all - +|XREVRANGE S + -|XREAD STREAMS S 0|XREAD STREAMS $et-E 0|XLEN S|ESVER S|EPSEQ 1
XREADGROUP GROUP g c STREAMS S >|XACK S g 0-1|XNACK S g FAIL IDS 1 0-1|XPENDING S g|XCLAIM S g c 0 0-1
XAUTOCLAIM S g c 0 0|XGROUP CREATE S h 0|XGROUP DESTROY S h|XINFO STREAM S|XINFO GROUPS S|XINFO GROUPS $all
EPOSITION|EFIND 0|ESTREAMS 0|ENAMES 0|ESCHEDULES|ESCHEDULES COUNT 1
ESUB S|ESUB $et-E|EPSUB 1|EPSUB * MATCH own-*|EACK {KEY} 1|EUNSUB {KEY}
XDEL S 0-1|DEL S|DEL own-2 S|UNLINK S|XTRIM S MAXLEN 1|EERASE S THROUGH 0|EERASE S VERSIONS 0|EERASED S
XDELEX S IDS 1 0-1|XDELEX S IDS BELOW 1|XACKDEL S g IDS 1 0-1|XCFGSET S MAXLEN 9|XCFGSET S PERSIST
SCAN 0|EXISTS S|TYPE S|TTL S|PTTL S|OBJECT ENCODING S|MEMORY USAGE S|DBSIZE
WATCH S|UNWATCH|MULTI|EXEC|DISCARD|PING|HELLO|AUTH x|ECHO x|QUIT|RESET|SELECT 0|ECONSISTENCY|CLIENT ID|CLIENT LIST
SENTINEL MASTERS|ROLE|SUBSCRIBE +sdown|UNSUBSCRIBE|PSUBSCRIBE *|PUNSUBSCRIBE|COMMAND COUNT|HELP PING|TIME
INFO server|ECLUSTER|ECLUSTER CONSOLE|ELEADER S|ESTATUS NODE|ESTATUS CLUSTER|ETRANSACTIONS|CONFIG GET dir|ACL WHOAMI
ACL USERS
""".strip().replace("\n", "|").split("|")]
COMMANDS = sorted({form[0] for form in FORMS})
USERS = {
    "all": "~* +@all",
    "shop": "~own-* ~kept-* +@all",
    "reader": "%R~own-* %R~$et-* %R~$tag-* %R~$ce-own +@all",
    "writer": "%W~* +@all",
    "auditor": "%R~$* +@all",
    "careful": "~* +@all -xdel -del -xtrim -xack -eunless",
    "mute": "~* +@all -xadd -eappend -watch",
}


def permission_of(command):
    """Returns the reference's text on the command's permissions. A command without a section needs only its own
    rule."""
    reference = (ROOT / "docs/reference/commands.md").read_text()
    found = re.search(rf"^### {command}\n.*?^\* \*\*Permission:(.*?)^\* ", reference, re.M | re.S)
    return " ".join(found[1].split()) if found else f"`+{command.lower()}`"


@pytest.fixture(scope="module")
def ours(start, tmp_path_factory):
    rules = dict(USERS)
    for command in COMMANDS:
        rules[f"only-{command}"] = f"~* +{command}"
        rules[f"documented-{command}"] = "~* " + " ".join(re.findall(r"`(\+[a-z]+)`", permission_of(command)))
    made = Users(start, tmp_path_factory.mktemp("users"),
                 "".join(f"user {name} on nopass {rule}\n" for name, rule in rules.items()),
                 **{"bucket.count": 1, "deletion.streams": "own-*"})
    yield made
    made.node.stop()


def with_stream(form, stream):
    return [stream if word == "S" else word for word in form]


def refusal(ours, user, words):
    """Returns the NOPERM error, or None. Each command gets a new connection, because some change their connection."""
    with ours.client(user) as client:
        client.send(*words)
        reply = client.read()
    return reply.text if is_refused(reply) else None


def test_each_command_has_a_form(ours):
    with ours.client() as admin:
        assert sorted(name.decode().upper() for name in admin.ok("COMMAND", "LIST")) == COMMANDS


@pytest.mark.parametrize("user", [pytest.param(user, marks=() if user == "shop" else pytest.mark.slow)
                                  for user in [*USERS, "only-{}"]])
def test_a_dry_run_says_what_the_server_does(ours, user):
    outcomes = set()
    with ours.client() as admin:
        for form in FORMS:
            for stream in ("own-1", "kept-1", "other-1") if "S" in form else ("",):
                words, name = with_stream(form, stream), user.format(form[0])
                said, refused = admin.ok("ACL", "DRYRUN", name, *words), refusal(ours, name, words)
                assert (said == b"OK") == (refused is None), (words, said, refused)
                outcomes.add(refused is None)
    assert outcomes == {True, False}


def test_the_rules_that_the_reference_names_are_enough(ours):
    for form in FORMS:
        assert refusal(ours, f"documented-{form[0]}", with_stream(form, "own-1")) is None, form


def test_what_the_reference_says_to_filter_runs_for_a_user_with_some_streams(ours):
    filtering = [form for form in FORMS if "sees only streams" in permission_of(form[0])]
    assert filtering and not any(refusal(ours, "shop", form) for form in filtering)


def test_a_guard_shows_a_version_without_the_permission_to_watch(ours):
    """A "guard" is a condition of ECOMMIT, here EXPECT. Its error tells the stream's version, as the reference
    warns."""
    assert "show a version without `WATCH`" in permission_of("ECOMMIT")
    with ours.client() as admin, ours.client("only-ECOMMIT") as client:
        admin.ok("XADD", "guarded", "*", "a", "b")
        assert is_refused(client.cmd("WATCH", "guarded"))
        conflict = client.cmd("ECOMMIT", "REQUEST", "r", "EXPECT", "guarded", "empty")
        assert conflict.text.startswith("WRONGVER guard 0 version 0")
