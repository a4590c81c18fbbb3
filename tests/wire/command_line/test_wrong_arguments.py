"""Tests that the command line, given the wrong kind of key, number, time or path, does what was meant or explains.

The "ordered keys" are virtual streams in the global order: `$all`, `$ce-CATEGORY`, `$et-TYPE` and `$tag-TAG`. A
position in that order is milliseconds * PER_MS plus a counter, so it is easily confused with a time such as MS.
`{UUID}name` is a stream with an explicit partition key. A category is a stream's name up to its first `-` or `:`.
The entry id `N-1` is version N."""

import json
import shlex

import pytest
from support.command_line import json_lines, sierradb
from support.ordered import PER_MS, id_of

KEYED = "{0f5e9f2c-1111-4222-8333-444455556666}person-7"
MS = 1_797_501_025_919
NO_PATHS = ["s3://company/events", "gs://company/events", "https://ann:secret@example.invalid/events",
            "file:///srv/events", "ann@example.invalid:events", "nas:/events", "-", "~/events"]
BERLIN = {"TZ": "CET-1"}


@pytest.fixture(scope="module")
def shop(start, tmp_path_factory):
    """A node with seven events: these six, and the record of the XDEL in a deletion log."""
    users = tmp_path_factory.mktemp("users") / "users"
    users.touch(0o600)
    users.write_text("user default on nopass ~* +@all\nuser orders on >secret %R~$ce-order +@all\n")
    node = start({"deletion.streams": "*", "network.users_file": users})
    with node.client() as client:
        for stream, name, tags in [("order-17", "Placed", "a"), ("cart-1", "Paid", "a,b"), ("order:2", "Paid", "b"),
                                   ("orders-3", "Placed", "c"), (KEYED, "Made", "c"), (KEYED, "Gone", "c")]:
            client.ok("EAPPEND", stream, name, "TAGS", tags)
        client.ok("XDEL", KEYED, "1-1")
    return node


def refusal(node, *args, **options):
    done = sierradb(node, *args, **options)
    assert done.returncode != 0 and done.stdout == "", (args, done.stdout)
    return done.stderr


def streams(node, *args):
    return [line["stream"] for line in json_lines(node, "tail", *args, "--no-follow")]


@pytest.mark.parametrize(("keys", "wanted"), [
    (["$ce-order"], ["order-17", "order:2"]), (["$et-Paid"], ["cart-1", "order:2"]),
    (["$tag-a"], ["order-17", "cart-1"]), (["$tag-a", "--tag", "b"], ["cart-1"]),
    (["$ce-order", "--event", "Paid"], ["order:2"]), (["$ce-order", "cart-1"], ["order-17", "cart-1", "order:2"]),
    (["$all", "--event", "Placed"], ["order-17", "orders-3"]), (["$et-Nothing"], [])])
def test_tail_reads_ordered_keys(shop, keys, wanted):
    assert streams(shop, *keys, "--from", "start") == streams(shop, *keys, "--after", 0) == wanted
    assert streams(shop, *keys, "-n", 1) == wanted[-1:]


def test_tail_reads_all_and_a_deletion_log(shop):
    everything = streams(shop, "--all", "--from", "start")
    assert streams(shop, "$all", "--from", "start") == everything and len(everything) == 7
    assert streams(shop, everything[-1], "--from", "start") == everything[-1:]


def test_tail_needs_permission_only_for_the_key(shop):
    done = sierradb(shop, "tail", "$ce-order", "--from", "start", "--no-follow", "--connect", f"127.0.0.1:{shop.port}",
                    "--user", "orders", env={"REDISCLI_AUTH": "secret"})
    assert [line.split()[1] for line in done.stdout.splitlines()] == ["order-17", "order:2"], done.stderr


@pytest.mark.parametrize(("args", "advice"), [
    ("$nothing --from start", "no such virtual stream"), ("$partition-3 --after 0", "these can: $all"),
    ("$partition-3 -n 1", "EPSCAN"), ("$ce-ord* -n 1", "no pattern"), ("$et-Paid cart-1 -n 1", "--event and --tag"),
    ("$et-Paid --event Placed -n 1", "--all and --event"), ("$all --from 3", "--after POSITION"),
    ("--all --after 3", "--from"), (f"--all --after {MS // 1000}", "--since"), (f"--all --after {MS}", f"{MS}-0"),
    (f"--all --after {MS * 1000}", f"{MS}-0"), (f"order-17 --from {MS // 1000}", "--since"),
    (f"--all --from {MS * PER_MS}", "--after")])
def test_tail_names_the_right_form(shop, args, advice):
    assert advice in refusal(shop, "tail", *args.split(), "--no-follow")


def test_tail_takes_an_id_for_a_position(shop):
    position = int(json_lines(shop, "tail", "$ce-order", "--after", 0, "--no-follow")[0]["position"])
    assert streams(shop, "$ce-order", "--after", id_of(position)) == ["order:2"]


def test_tail_says_why_it_prints_nothing(shop):
    assert "person-7 has no events" in sierradb(shop, "tail", "person-7", "--from", "start", "--no-follow").stderr
    assert "--from start" in sierradb(shop, "tail", "--all", "--no-follow").stderr


@pytest.mark.parametrize("command", ["find --stream", "events --stream", "deletions --stream", "streams"])
def test_a_key_is_no_pattern(shop, command):
    for key, advice in ("$all", "*"), ("$ce-order", "order[-:]*"), ("$et-Paid", "--event"), ("$tag-a", "--tag"):
        assert advice in refusal(shop, *command.split(), key)


@pytest.mark.slow
def test_streams_with_a_partition_key_are_found(shop):
    for pattern in "person-*", "person-7", KEYED, KEYED[:-1] + "*":
        assert [line["stream"] for line in json_lines(shop, "streams", pattern)] == [KEYED]
        assert [line["stream"] for line in json_lines(shop, "deletions", "--stream", pattern)] == [KEYED]
    assert json_lines(shop, "streams", "erson-*") == []
    assert "leave out {UUID}" in refusal(shop, "find", "--stream", KEYED)


@pytest.mark.parametrize("stream", ["sensor[3]", "ann's", KEYED.replace("person", "visitor")])
def test_the_command_that_find_suggests_finds_the_stream(node, client, stream):
    client.ok("EAPPEND", stream, "Made")
    suggested = shlex.split(sierradb(node, "find", stream).stderr.splitlines()[0].partition(": sierradb ")[2])
    finite = ["--no-follow"] if suggested[0] == "tail" else []
    assert [line["stream"] for line in json_lines(node, *suggested, *finite)] == [stream]


@pytest.mark.parametrize("command", ["find", "events", "tail --all --no-follow"])
def test_a_local_time_is_repeated_with_its_zone(shop, command):
    done = sierradb(shop, *command.split(), "--since", "2024-01-02 03:04:05.678", env=BERLIN)
    assert (done.returncode, done.stderr) == (0, "sierradb: --since is in local time: 2024-01-02T03:04:05.678+01:00\n")
    for time, env in ("2024-01-02T03:04:05Z", BERLIN), ("2h", BERLIN), ("2024-01-02", {}):
        assert sierradb(shop, *command.split(), "--since", time, env=env).stderr == ""


def test_a_range_of_times_that_is_empty(shop):
    assert "later than --until" in refusal(shop, "events", "--since", "1h", "--until", "2h")


@pytest.mark.parametrize("path", NO_PATHS)
def test_a_backup_goes_only_to_a_path(shop, tmp_path, path):
    said = refusal(shop, "backup", path, cwd=tmp_path)
    assert "expected a path on this machine" in said and "secret" not in said and not list(tmp_path.iterdir())
    assert [line["value"] for line in json_lines(shop, "metrics") if "last_backup" in line["name"]] == [0]


@pytest.mark.parametrize("command", [
    "restore {} -d new", "restore old -d {}", "verify {}", "dump {}", "--check-config -d {}", "--check-config -c {}",
    "--check-config --cluster-secret-file {}", "run --connect 127.0.0.1:{port} --password-file {} PING"])
def test_every_path_is_checked(shop, tmp_path, command):
    takes_an_archive = command.startswith(("restore {}", "verify"))
    for path in "gs://company/events" if takes_an_archive else "s3://company/events", "~/events":
        words = command.format(path, port=shop.port).split()
        assert "expected a path on this machine" in refusal(shop, *words, cwd=tmp_path, here=False)
    assert not list(tmp_path.iterdir())


def test_a_path_in_the_configuration_is_checked_unless_it_exists(shop, tmp_path):
    (tmp_path / "node.yaml").write_text("dir: ~/events\n")
    words = ["--check-config", "-c", "node.yaml"]
    assert "node.yaml:1: dir: expected a path" in refusal(shop, *words, cwd=tmp_path, here=False)
    (tmp_path / "~" / "events").mkdir(parents=True)
    done = sierradb(shop, *words, cwd=tmp_path, here=False)
    assert done.returncode == 0 and "warning: node.yaml:1: dir looks like a ~" in done.stderr


@pytest.mark.slow
def test_local_names_with_a_colon(node, tmp_path):
    (tmp_path / "s3:" / "company").mkdir(parents=True)  # an older version created such a folder from a URL
    assert "a URL" in refusal(node, "backup", "s3://company", cwd=tmp_path)
    for path in "./s3://company", "backup-2026-12-24T18:30":
        assert sierradb(node, "backup", path, cwd=tmp_path).returncode == 0


def test_connect_takes_a_host_and_a_port(shop):
    for address in f"redis://127.0.0.1:{shop.port}", f"rediss://ann:secret@127.0.0.1:{shop.port}":
        said = refusal(shop, "run", "--connect", address, "PING")
        assert "--user, --password-file and --tls" in said and "secret" not in said
    assert "up to 65535" in refusal(shop, "run", "--connect", f"127.0.0.1:{shop.port + 65536}", "PING")


def test_options_of_a_node_select_none(shop):
    assert "no trial run" in refusal(shop, "--check-config", "run", "PING")
    assert "selects none" in sierradb(shop, "--client-address", f"127.0.0.1:{shop.port}", "status").stderr


def test_run_says_what_ends_with_it(shop):
    assert "`sierradb tail`" in sierradb(shop, "run", "ESUB", "order-17").stderr
    assert "no effect on the next one" in sierradb(shop, "run", "multi").stderr


def test_the_argument_of_append_is_a_stream(node, name, tmp_path):
    line = {"stream": name, "name": "Made"}
    (tmp_path / "events.ndjson").write_text(json.dumps(line))
    done = sierradb(node, "append", "events.ndjson", cwd=tmp_path)
    assert done.returncode == 1 and "`sierradb append < FILE`" in done.stderr
    assert "at most one stream" in refusal(node, "append", name, "events.ndjson", lines=[line])
    assert "reserved" in refusal(node, "append", "$deletions-3", lines=[{"name": "Made"}])
    assert "each line names its own" in sierradb(node, "append", "other", lines=[line]).stderr
    assert sierradb(node, "append", name, lines=[line]).stderr == ""
