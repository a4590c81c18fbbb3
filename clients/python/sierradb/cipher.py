"""Encrypts personal values with their subjects' keys, and those keys with the client's secrets.

A box is the base64 of a nonce, the AES-256-GCM ciphertext and its tag. Its associated data is the subject. A key is 64
random bytes: the first half encrypts, and the second derives nonces. A value's nonce begins the HMAC of its number
within the request, the request's key and its text. So a repeated request has the same bytes, and equal values otherwise
don't. Any further associated data must enter that HMAC too, or nonces would repeat.

The package `cryptography` is imported only when a client has a secret."""

import base64
import binascii
import functools
import hmac
import os
from collections.abc import Sequence
from typing import TYPE_CHECKING

from .errors import MisuseError
from .personal import secret_in_use

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

SECRET_BYTES, KEY_BYTES, NONCE_BYTES, TAG_BYTES = 32, 64, 12, 16
# A value is padded to a multiple of this length, so that its box shows only its rough length.
PADDING_BYTES = 32
Buffer = bytes | bytearray | memoryview


@functools.cache
def aes_gcm() -> tuple[type["AESGCM"], type[Exception]]:
    """Imports the cipher, and the error that it raises for a wrong tag."""
    try:
        from cryptography.exceptions import InvalidTag
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM
    except ImportError as error:
        raise ImportError("`secrets` needs the package cryptography: install sierradb[personal]") from error
    return AESGCM, InvalidTag


class Cipher:
    """Makes and opens boxes under 32 bytes."""

    def __init__(self, key: bytes) -> None:
        make, self._invalid = aes_gcm()
        self._aes = make(key)

    def box(self, subject: str, nonce: bytes, text: bytes) -> str:
        """Encrypts a text."""
        return base64.b64encode(nonce + self._aes.encrypt(nonce, text, subject.encode())).decode()

    def open(self, subject: str, box: str) -> bytes | None:
        """Returns a box's text, or None if the box is malformed, changed, or of another key or subject."""
        try:
            raw = binascii.a2b_base64(box)
            if binascii.b2a_base64(raw, newline=False).decode() != box or len(raw) < NONCE_BYTES + TAG_BYTES:
                return None
            return self._aes.decrypt(raw[:NONCE_BYTES], raw[NONCE_BYTES:], subject.encode())
        except (ValueError, self._invalid):
            return None


class Key:
    """One subject's key."""

    def __init__(self, subject: str, key: bytes) -> None:
        self._subject, self._cipher = subject, Cipher(key[:SECRET_BYTES])
        self._digest = lambda message: hmac.digest(key[SECRET_BYTES:], message, "sha256")

    def seal(self, text: bytes, request: bytes, number: int) -> str:
        """Returns the box of a value's JSON, which is the value with this number in the request."""
        padded = text + b" " * (-len(text) % PADDING_BYTES)
        nonce = self._digest(number.to_bytes(4, "big") + request + b"\0" + padded)[:NONCE_BYTES]
        return self._cipher.box(self._subject, nonce, padded)

    def open(self, box: str) -> bytes | None:
        """Returns a value's padded JSON, or None for a bad box."""
        return self._cipher.open(self._subject, box)


class Secrets:
    """A client's secrets. The first wraps new keys, and any may unwrap one. Without any, it counts as false."""

    def __init__(self, secrets: Sequence[bytes]) -> None:
        if not isinstance(secrets, Sequence) or isinstance(secrets, str | Buffer):
            raise MisuseError(f"expected a list as `secrets`, as in secrets=[secret], not a {type(secrets).__name__}")
        if not all(isinstance(one, Buffer) and len(bytes(one)) == SECRET_BYTES for one in secrets):
            raise MisuseError(
                f"a secret is exactly {SECRET_BYTES} random bytes: decode a text first, as with bytes.fromhex or "
                "base64.b64decode"
            )
        if any(len(set(bytes(one))) == 1 for one in secrets):
            raise MisuseError("a secret of equal bytes is easy to guess: make one with os.urandom(32), and keep it")
        self._ciphers = [Cipher(bytes(one)) for one in secrets]
        if self._ciphers:
            secret_in_use.set()

    def __bool__(self) -> bool:
        return bool(self._ciphers)

    def new_key(self, subject: str) -> str:
        """Makes a key, and returns its box."""
        return self._ciphers[0].box(subject, os.urandom(NONCE_BYTES), os.urandom(KEY_BYTES))

    def unwrap(self, subject: str, box: str) -> Key | None:
        """Returns the key in a box, or None if no secret opens it."""
        for cipher in self._ciphers:
            if (key := cipher.open(subject, box)) and len(key) == KEY_BYTES:
                return Key(subject, key)
        return None
