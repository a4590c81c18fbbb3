"""Tests that an error about a typo doesn't repeat a secret, and still says where the typo is."""

import subprocess
from pathlib import Path

import pytest
from support.command_line import BINARY, ENV
from support.timing import DEADLINE_S

# Each @@ stands for a secret. The second text must be in the error.
FILES = [
    ("cluster: {name: x, secret:@@}", "c.yaml:1: cluster: unknown key in column 20"),
    ("network: {password:@@}", "network: unknown key in column 11"),
    ("network: {password=@@}", "column 11"),
    ("network: {password @@}", "column 11"),
    ("network: {password, @@}", "column 21"),
    ("network: {password: abc,@@}", "column 25"),
    ("network: {password: abc, @@ }", "column 26"),
    ("network: {password: abc,@@: x}", "column 25"),
    ('{"network": {"password:@@"}}', "column 14"),
    ("{network.password:@@}", "c.yaml:1: unknown key in column 2"),
    ("nodes: [{cluster: {secret:@@}}]", "nodes[0]: cluster: unknown key"),
    ("network:\n  password:@@: x", "c.yaml:2: network: unknown key in column 3"),
    ("network:\n  password:@@", "c.yaml:2: network: expected a section"),
    ("network:\n  password:\n  @@\n", "not YAML"),
    ('network:\n  password: "@@', "not YAML"),
    ("network:\n  password: *@@", "c.yaml:2"),
    ("network:\n  protected: true\n    password @@", "c.yaml:2: network.protected: expected true or false"),
    ("network: {max_clients: 5 pasword:@@}", "network.max_clients"),
    ("network:\n  users_file: users\n    password:@@", "a secret's key within the value"),
    ("cluster:\n  name: x\n    secret:@@", "c.yaml:2: cluster.name"),
    ("dir: data\n  network.password=@@", "c.yaml:1: dir"),
    ("network:\n  peers:\n  - a:1\n    pasword:@@", "network.peers"),
    ("network: {peers: [a:1, password:@@]}", "entry 1, 'password:...'"),
    ("bucket: {ids: [0, secret:@@]}", "bucket.ids"),
    ("node:\n  zone: a\n    pasword @@", "node.zone"),
    ("network: {password_file: @@}", "network.password_file"),
    ("cluster: {secret_file: a$@@}", "cluster.secret_file"),
    ("network: {client_address: 'redis://u:@@@db:9090'}", "got 'redis://...'"),
    ("network: {announced_address: 'u:@@@db:9090'}", "network.announced_address"),
    ("network: {sentinel_address: 'redis://:@@@db:26379'}", "network.sentinel_address"),
    ("archive: {url: 's3://id:@@@bucket/a'}", "archive.url"),
    ("archive: {url: 's3://bucket/a', endpoint: 'https://id:@@@host'}", "archive.endpoint"),
    ("archive: {proxy: 'ftp://u:@@@host:1'}", "archive.proxy"),
    ("network: {pasword: @@}", "network.pasword: unknown key; expected one of"),
    ("network: {password: @@, protcted: true}", "network.protcted: unknown key"),
    ('{"network":{"password":"@@","maxClients":1}}', "network.maxClients: unknown key"),
    ("netwrok:\n  # password: @@", "netwrok: unknown key"),
]
COMMANDS = [
    ("--secret=@@", "unrecognized option '--secret=...'"),
    ("--url=redis://u:@@@db", "unrecognized option '--url=...'"),
    ("--c=@@", "is ambiguous"),
    ("status --tls=@@", "'--tls' doesn't allow an argument"),
    ("-a@@", "invalid option -- 'a'"),
    ("--check-config --cluster-secret @@", "cluster.secret_file"),
    ("status --connect 127.0.0.1:1 --password @@", "--password-file"),
    ("status --connect u:@@@db:9090", "--connect"),
    ("status --connect default:@@", "default:...: "),
    ("cluster status --wait --timeout 0 --connect default:@@", "default:..."),
    ("--check-config --peers redis://u:@@@db:9190", "--peers"),
    ("status redis://u:@@@db", "unexpected argument 'redis://...'"),
    ("SIERRADB_CLUSTER_SECRET=@@", "unknown command 'SIERRADB_CLUSTER_SECRET=...'"),
    ("verify s3://id:@@@bucket", "archive.url"),
]
VARIABLES = [
    ("SIERRADB_CLUSTER_SECRET: @@=", "variable SIERRADB_CLUSTER_SECRET:...: unknown key"),
    ("SIERRADB_NETWORK_PASWORD=@@", "variable SIERRADB_NETWORK_PASWORD: unknown key"),
    ("SIERRADB_NETWORK_PROTECTED=true SIERRADB_NETWORK_PASSWORD=@@", "got 'true ...'"),
    ("SIERRADB_NETWORK_PASSWORD_FILE=@@", "variable SIERRADB_NETWORK_PASSWORD_FILE"),
]
USERS = ["user a on @@ ~*", "user a on > @@", "user a on #@@", 'user a on ">@@"', "@@", "requirepass @@",
         "user a on >two @@", "user a>@@ maybe", "user >@@ maybe", "user a:@@ on maybe"]
CREDENTIALS = ["@@", "id:@@", "[default]\naws_secret_access_key @@", "[default]\naws_secret_acess_key = @@"]

pytestmark = pytest.mark.parametrize("secret", [
    pytest.param("correcthorsebattery", id="letters"),
    pytest.param("Sup3rSecretPassw0rd", id="mixed", marks=pytest.mark.slow),
    pytest.param("81c0ffee5add1e07b3", id="hex", marks=pytest.mark.slow),
    pytest.param("q7/Zk+Lw0Xv9RtYu2w", id="base64", marks=pytest.mark.slow)])


def error_of(folder: Path, secret: str, *args: str, env: dict[str, str] | None = None) -> str:
    """Returns the standard error of a command, which must have no six characters of the secret."""
    done = subprocess.run([BINARY, *args], cwd=folder, env=ENV | (env or {}), capture_output=True, text=True,
                          timeout=DEADLINE_S, check=False)
    assert not any(secret[at:at + 6] in done.stderr for at in range(len(secret) - 5)), (args, done.stderr)
    return done.stderr


def check_config(folder: Path, secret: str, config: str, file: str = "") -> str:
    for name, text in ("c.yaml", config), ("file", file):
        (folder / name).write_text(text.replace("@@", secret) + "\n")
        (folder / name).chmod(0o600)
    return error_of(folder, secret, "--check-config", "-c", "c.yaml", "-d", "data")


def test_the_configuration_file(tmp_path: Path, secret: str) -> None:
    for text, place in FILES:
        assert place in check_config(tmp_path, secret, text), text


def test_options_and_variables(tmp_path: Path, secret: str) -> None:
    for line, place in COMMANDS:
        assert place in error_of(tmp_path, secret, *line.replace("@@", secret).split()), line
    for assignment, place in VARIABLES:
        name, _, value = assignment.replace("@@", secret).partition("=")
        assert place in error_of(tmp_path, secret, "--check-config", env={name: value}), assignment


def test_files_of_secrets(tmp_path: Path, secret: str) -> None:
    s3 = "archive: {url: 's3://bucket/a', endpoint: 'http://127.0.0.1:1', credentials_file: %s}"
    for text in USERS:
        assert "line 1" in check_config(tmp_path, secret, "network: {users_file: file}", text), text
    for text in CREDENTIALS:
        assert "file: expected the lines" in check_config(tmp_path, secret, s3 % "file", text), text
    assert "archive.credentials_file" in check_config(tmp_path, secret, s3 % "@@")
    assert "archive.key_file" in check_config(tmp_path, secret, "archive: {url: vault, key_file: @@}")
    assert "tls_key_file" in check_config(tmp_path, secret, 'network: {tls_key_file: "-----BEGIN KEY-----\\n@@"}')
    for path in "/run/secrts/password", "password.txt", "./password":
        assert f"'{path}'" in check_config(tmp_path, secret, f"network: {{password_file: {path}}}")
