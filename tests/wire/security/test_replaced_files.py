"""Tests that a node reloads its certificate and users file however they are replaced, and in any form that tools write.

Both the client port and the web console must serve the new certificate, with its chain in order and only with forward
secrecy. The last test covers resolver files in /etc that are links to elsewhere, which the sandbox must allow.

The node's processes are sandboxed, so their parent, the supervisor (`node.pid`), opens these files for them. Each `put`
function installs a new certificate and users file in its own way, and returns the certificate's text."""

import os
import shutil
import signal
import socket
import ssl
import subprocess

import pytest
from support.certificate import Certificate
from support.node import freeze, wait_for
from support.resp import Client
from support.timing import DEADLINE_S


def fill(folder, user):
    """Creates a folder with a users file for this user and a new certificate. Returns the certificate's text."""
    folder.mkdir(parents=True)
    (folder / "users").touch(0o600)
    (folder / "users").write_text(f"user default on nopass ~* +@all\nuser {user} on >pw ~* +@all\n")
    return Certificate(folder).cert.read_text()


def point(link, target):
    link.with_name("next").symlink_to(target)
    os.replace(link.with_name("next"), link)


def as_kubernetes(top, user):
    made = fill(top / f"..{user}" / "tls", user)
    point(top / "..data", f"..{user}")
    if not (top / "tls").is_symlink():
        (top / "tls").symlink_to("..data/tls")
    return made


def by_rename(top, user):
    made = fill(top / "new", user)
    if (top / "tls").exists():
        (top / "tls").rename(top / f"before-{user}")
    (top / "new").rename(top / "tls")
    return made


def made_anew(top, user):
    shutil.rmtree(top, ignore_errors=True)
    return fill(top / "tls", user)


def by_links_to_elsewhere(top, user):
    made = fill(top / user, user)
    (top / "tls").mkdir(exist_ok=True)
    for name in ("users", "server.crt", "server.key"):
        point(top / "tls" / name, top / user / name)
    return made


def config_of(top, console):
    return {"bucket.count": 1, "http.address": f"127.0.0.1:{console}", "network.users_file": top / "tls/users",
            "network.tls_cert_file": top / "tls/server.crt", "network.tls_key_file": top / "tls/server.key"}


def served(port):
    try:
        return ssl.get_server_certificate(("127.0.0.1", port), timeout=DEADLINE_S)
    except OSError:  # the console restarts for a new certificate
        return None


def logs_in(node, user):
    with Client(node.port, None) as client:
        return client.cmd("AUTH", user, "pw") == b"OK"


@pytest.mark.slow
@pytest.mark.parametrize("put", [as_kubernetes, by_rename, made_anew, by_links_to_elsewhere])
def test_a_replaced_directory_is_read(put, start, next_port, tmp_path):
    top, console = tmp_path / "secrets", next_port()
    first = put(top, "leaver")
    node = start(config_of(top, console))
    assert served(node.port) == served(console) == first and logs_in(node, "leaver")
    with node.client() as staying:
        second = put(top, "joiner")
        wait_for("the new users", lambda: logs_in(node, "joiner"))
        assert not logs_in(node, "leaver")
        wait_for("the new certificate", lambda: served(node.port) == served(console) == second)
        assert staying.ok("PING") == b"PONG"


@pytest.mark.slow
def test_files_are_read_when_a_stopped_supervisor_goes_on(start, next_port, tmp_path):
    """While the supervisor is paused, three reloads fail: the users, and the certificate for the client port and for
    the console."""
    top, console = tmp_path / "secrets", next_port()
    by_rename(top, "leaver")
    node = start(config_of(top, console))
    assert served(console)
    freeze(node.pid)
    try:
        second = by_rename(top, "joiner")
        wait_for("all have tried", lambda: node.log_text().count("Resource temporarily unavailable") == 3)
        assert logs_in(node, "leaver")
    finally:
        os.kill(node.pid, signal.SIGCONT)
    wait_for("the new files", lambda: logs_in(node, "joiner") and served(node.port) == served(console) == second)


def openssl(*words):
    return subprocess.run(["openssl", *map(str, words)], check=True, capture_output=True).stdout


@pytest.fixture(scope="module")
def chain(tmp_path_factory):
    """A folder with the certificates root, upper, lower and server, each issued by the one before. The last is RSA."""
    folder, issuer = tmp_path_factory.mktemp("chain"), []
    for name in ("root", "upper", "lower", "server"):
        key = ["rsa:2048"] if name == "server" else ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        openssl("req", "-x509", "-newkey", *key, "-nodes", "-subj", f"/CN={name}", *issuer,
                "-addext", "keyUsage=keyCertSign,digitalSignature,keyEncipherment",
                "-keyout", folder / f"{name}.key", "-out", folder / f"{name}.crt")
        issuer = ["-CA", folder / f"{name}.crt", "-CAkey", folder / f"{name}.key"]
    return folder


def start_with(start, tmp_path, console, text, key):
    (tmp_path / "chain.pem").write_bytes(text)
    (tmp_path / "key.pem").touch(0o600)
    (tmp_path / "key.pem").write_bytes(key)
    return start({"bucket.count": 1, "http.address": f"127.0.0.1:{console}",
                  "network.tls_cert_file": tmp_path / "chain.pem", "network.tls_key_file": tmp_path / "key.pem"})


def shake_hands(port, chain, ciphers=None, group=None):
    """Returns the negotiated cipher, or None if the handshake fails for lack of a common one."""
    context = ssl.create_default_context(cafile=str(chain / "root.crt"))
    context.check_hostname = False
    if ciphers:
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers(ciphers)
    if group:
        context.set_ecdh_curve(group)
    with socket.create_connection(("127.0.0.1", port), DEADLINE_S) as plain:
        try:
            with context.wrap_socket(plain) as secure:
                return secure.cipher()[0]
        except ssl.SSLCertVerificationError:
            raise
        except OSError:
            return None


FORMS = {
    "issuers first": lambda parts: b"".join(reversed(parts)),
    "CR": lambda parts: b"".join(parts).replace(b"\n", b"\r"),
    "Notepad": lambda parts: b"".join(b"\xef\xbb\xbf" + part.replace(b"\n", b"\r\n") for part in parts),
    "no last line end": lambda parts: b"".join(part.rstrip() for part in parts),
    "indented": lambda parts: b"".join(parts).replace(b"\n", b"\n    "),
    "from PKCS#12": lambda parts: b"".join(b"Bag Attributes\n    localKeyID: 01\n" + part for part in parts),
}


@pytest.mark.parametrize("form", [name if name == "issuers first" else pytest.param(name, marks=pytest.mark.slow)
                                  for name in FORMS])
@pytest.mark.slow
def test_a_chain_is_served_whole_and_in_order(form, chain, start, next_port, tmp_path):
    parts, console = [(chain / f"{name}.crt").read_bytes() for name in ("server", "lower", "upper")], next_port()
    node = start_with(start, tmp_path, console, FORMS[form](parts),
                      FORMS[form]([(chain / "server.key").read_bytes()]))
    for port in (node.port, console):
        assert shake_hands(port, chain)
        shown = subprocess.run(["openssl", "s_client", "-connect", f"127.0.0.1:{port}", "-showcerts"], check=False,
                               stdin=subprocess.DEVNULL, capture_output=True, timeout=DEADLINE_S).stdout
        assert 0 < shown.find(parts[0]) < shown.find(parts[1]) < shown.find(parts[2])


def test_only_ciphers_with_forward_secrecy_are_taken(chain, start, next_port, tmp_path):
    text, console = b"".join((chain / f"{name}.crt").read_bytes() for name in ("server", "lower", "upper")), next_port()
    node = start_with(start, tmp_path, console, text, (chain / "server.key").read_bytes())
    for port in (node.port, console):
        assert shake_hands(port, chain, "ALL:!ECDHE") is None
        assert shake_hands(port, chain, "ECDHE:!AESGCM:!CHACHA20") is None
        for cipher in ("ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-RSA-AES256-GCM-SHA384", "ECDHE-RSA-CHACHA20-POLY1305"):
            assert shake_hands(port, chain, cipher) == cipher
        assert shake_hands(port, chain, "ALL", "secp384r1").startswith("ECDHE")
        assert shake_hands(port, chain, None, "secp384r1").startswith("TLS_")


RESOLVING = """
mount -t tmpfs tmpfs /mnt && mkdir /mnt/up /mnt/work /mnt/elsewhere &&
mount -t overlay overlay -o lowerdir=/etc,upperdir=/mnt/up,workdir=/mnt/work /etc &&
echo 'hosts: files' > /mnt/elsewhere/nsswitch.conf && echo '127.0.0.1 db0.test db1.test' > /mnt/elsewhere/hosts &&
rm -f /etc/hosts && ln -s ../mnt/elsewhere/hosts /etc/hosts &&
ln -sf /mnt/elsewhere/nsswitch.conf /etc/nsswitch.conf && exec "$@"
"""


@pytest.mark.slow
def test_names_are_resolved_through_links_that_leave_etc(start, next_port):
    prefix = ["unshare", "--mount", "sh", "-c", RESOLVING, "sh"]
    if subprocess.run([*prefix, "true"], check=False, capture_output=True).returncode != 0:
        pytest.skip("needs a mount namespace with overlayfs")
    ports = [next_port(), next_port()]
    peers = ",".join(f"db{index}.test:{port}" for index, port in enumerate(ports))
    nodes = [start({"bucket.count": 1, "cluster.secret": "the secret of these two nodes"}, prefix=prefix, wait=False,
                   args=["-i", str(index), "--peers", peers, "--cluster-address", f"127.0.0.1:{port}"])
             for index, port in enumerate(ports)]
    wait_for("the nodes meet", lambda: all("event=peer.up" in node.log_text() for node in nodes))
