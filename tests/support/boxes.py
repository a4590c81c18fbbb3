"""Seals and opens personal fields as clients/SCENARIOS.md defines them, and shares no code with a library.

Tests judge stored bytes with these functions, and store events that no library would. A box is the base64 of a
nonce, a ciphertext and a tag. A subject's key is boxed under a secret, and a field under the key's first half."""

import base64
import hmac
import json
import os
import re

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

NONCE_BYTES, PADDING_BYTES = 12, 32
SEALED = re.compile(rb'\{"\$sealed":"([^":]+):([^"]+)"\}')


def box(cipher_key: bytes, nonce: bytes, subject: str, plain: bytes) -> str:
    return base64.b64encode(nonce + AESGCM(cipher_key).encrypt(nonce, plain, subject.encode())).decode()


def unbox(cipher_key: bytes, subject: str, text: str) -> bytes:
    raw = base64.b64decode(text, validate=True)
    return AESGCM(cipher_key).decrypt(raw[:NONCE_BYTES], raw[NONCE_BYTES:], subject.encode())


def wrap_key(secret: bytes, subject: str, key: bytes, nonce: bytes | None = None) -> str:
    """Returns the payload of a `KeyMade` event."""
    return json.dumps({"key": box(secret, nonce or os.urandom(NONCE_BYTES), subject, key)}, separators=(",", ":"))


def unwrap_key(secret: bytes, subject: str, payload: bytes) -> bytes:
    return unbox(secret, subject, json.loads(payload)["key"])


def seal(key: bytes, subject: str, request: bytes, number: int, text: bytes) -> str:
    """Returns the box of a field whose JSON is `text`. `number` counts the boxes of the request."""
    padded = text + b" " * (-len(text) % PADDING_BYTES)
    digest = hmac.digest(key[32:], number.to_bytes(4, "big") + request + b"\0" + padded, "sha256")
    return box(key[:32], digest[:NONCE_BYTES], subject, padded)


def open_field(key: bytes, subject: str, text: str) -> bytes:
    """Returns a field's JSON with its padding."""
    return unbox(key[:32], subject, text)


def boxes_in(payload: bytes) -> list[tuple[str, str]]:
    """Returns the subject and the box of each sealed field."""
    return [(subject.decode(), text.decode()) for subject, text in SEALED.findall(payload)]
