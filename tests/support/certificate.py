"""Creates a self-signed TLS certificate for a node under test, and clients that trust it."""

import ssl
import subprocess
from pathlib import Path

from support.node import Node
from support.resp import Client

WANTS_TLS = b"DENIED this node requires TLS (network.tls_only)"


class Certificate:
    """The files of a certificate and its key, made as docs/operate/security.md says."""

    def __init__(self, folder: Path, hosts: str = "DNS:localhost") -> None:
        self.hosts = hosts
        folder.mkdir(exist_ok=True)
        self.cert, self.key = folder / "server.crt", folder / "server.key"
        self.renew()

    def make(self, cert: Path, key: Path, days: int) -> None:
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                        "-days", str(days), "-subj", "/CN=sierradb", "-addext", f"subjectAltName={self.hosts}",
                        "-addext", "keyUsage=critical,digitalSignature,keyCertSign", "-keyout", key, "-out", cert],
                       check=True, capture_output=True)

    def renew(self, days: int = 825) -> None:
        new = self.cert.with_suffix(".new"), self.key.with_suffix(".new-key")
        self.make(*new, days)
        new[1].rename(self.key)
        new[0].rename(self.cert)

    @property
    def config(self) -> dict[str, str]:
        return {"network.tls_cert_file": str(self.cert), "network.tls_key_file": str(self.key)}

    def context(self) -> ssl.SSLContext:
        return ssl.create_default_context(cafile=str(self.cert))

    def server_context(self) -> ssl.SSLContext:
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(self.cert, self.key)
        return context


class Secure(Client):
    """A client with TLS that trusts nothing but this certificate."""

    def __init__(self, node: Node, certificate: Certificate, source: str | None = None) -> None:
        super().__init__(node.port, None, source=source)
        self.sock = certificate.context().wrap_socket(self.sock, server_hostname="localhost")
        if node.password:
            self.ok("AUTH", node.password)
