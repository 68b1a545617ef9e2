"""Encrypts payloads and results with keys that only producers and workers have.

`ROWLOCK_PAYLOAD_KEYS` names a file written by `rowlock key create`. Encryption requires the cryptography package, which is
imported only when there are keys.

The first key in the file encrypts. Encrypted data names its key, so the other keys still decrypt older data after a rotation.
All SDKs use the same format, with these sizes in bytes:

    mark (8) | version (1) | key ID (8) | nonce (24) | XChaCha20-Poly1305 ciphertext | tag (16)

The first three fields are the header. The tag also authenticates the header and the subject, so data cannot be decrypted under
another subject, such as the result of another task.
"""

from __future__ import annotations

import os
import time
from base64 import urlsafe_b64decode
from contextlib import suppress
from typing import Any, Protocol

from rowlock import _fork, _text, _xchacha
from rowlock.errors import InvalidError, Permanent, RowlockError

_MARK = b"\xf5rowlock"
_ENCRYPTED = _MARK + b"\x01"  # starts data in the format above
_REFERENCE = _MARK + b"\x02"  # starts a reference to a value that is stored elsewhere

_KEY_ID_SIZE = 8
_HEADER_SIZE = len(_ENCRYPTED) + _KEY_ID_SIZE
_CIPHERTEXT_START = _HEADER_SIZE + _xchacha.NONCE_SIZE
_OVERHEAD = _CIPHERTEXT_START + _xchacha.TAG_SIZE

_SECRET_PREFIX = "rowlock-payload-key-"
_RELOAD_INTERVAL = 10.0  # seconds between checks of the file


class Codec(Protocol):
    """Transforms payloads and results on their way to and from the server.

    The subject names what the data belongs to: `payload:KIND` or `result:TASK-ID`. `decode` also receives data that was sent
    without a codec, and must return it unchanged. The size limits of values apply to the output of `encode`.
    """

    def encode(self, subject: str, data: bytes) -> bytes:
        """Transform outgoing data."""

    def decode(self, subject: str, data: bytes) -> bytes:
        """Reverse `encode`."""


class UnreadableError(RowlockError):
    """Data that another program may be able to decrypt. `lacking` describes the worker that is needed."""

    lacking = "of a later version"


class MissingKeyError(UnreadableError):
    """Data is encrypted with a key that is not in the keyring."""

    def __init__(self, key_id: str) -> None:
        super().__init__(f"encrypted with key {key_id}, which this program doesn't have: add it to its file of payload keys")
        self.key_id = key_id
        self.lacking = f"with payload key {key_id}"

    def __reduce__(self) -> tuple[Any, ...]:
        return (MissingKeyError, (self.key_id,))


class _StoredElsewhereError(UnreadableError):
    lacking = "with the codec for values that are stored elsewhere"


class _NoCipherError(UnreadableError):
    lacking = "with the cryptography package"


class Keyring:
    """The keys in a file, which is reloaded within 10 seconds of a change. Without a file, nothing is encrypted."""

    def __init__(self, path: str = "") -> None:
        self.path = path
        self._lock = _fork.Lock()  # guards the fields below
        self._keys: dict[bytes, bytes] = {}  # the secrets by key ID, in the order of the file
        self._file_version: tuple[int, int] | None = None  # the modification time and size of the file that they came from
        self._checked_at = 0.0
        if path:
            self._load()

    def encode(self, subject: str, data: bytes) -> bytes:
        """Encrypt with the first key."""
        if not self.path:  # a file has at least one key
            return data

        key_id, secret = next(iter(self._fresh().items()))
        header = _ENCRYPTED + key_id
        nonce = os.urandom(_xchacha.NONCE_SIZE)
        return header + nonce + _xchacha.encrypt(secret, nonce, data, header + subject.encode())

    def decode(self, subject: str, data: bytes) -> bytes:
        """Decrypt with the key that the data names."""
        if not data.startswith(_MARK):
            return data
        _check_format(data)

        header = data[:_HEADER_SIZE]
        nonce = data[_HEADER_SIZE:_CIPHERTEXT_START]
        ciphertext = data[_CIPHERTEXT_START:]

        key_id = header[-_KEY_ID_SIZE:]
        secret = self._fresh().get(key_id)
        if secret is None:
            raise MissingKeyError(key_id.hex())

        try:
            return _xchacha.decrypt(secret, nonce, ciphertext, header + subject.encode())
        except InvalidError as error:
            raise _NoCipherError(str(error)) from None
        except Exception:
            raise Permanent("decryption failed: the data was changed, or belongs to another task or kind") from None

    def _fresh(self) -> dict[bytes, bytes]:
        """Return the keys, after checking the file for changes if that is due."""
        with self._lock:
            if self.path and time.monotonic() - self._checked_at > _RELOAD_INTERVAL:
                self._checked_at = time.monotonic()
                with suppress(InvalidError):  # the file may be partly written, so the previous keys stay
                    self._load()
            return self._keys

    def _load(self) -> None:
        """Read the file if it has changed. If it cannot be used, raise `InvalidError` and change nothing."""
        try:
            status = os.stat(self.path)
            version = (status.st_mtime_ns, status.st_size)
            if version == self._file_version:
                return
            keys = _read_keys(self.path)
        except (OSError, ValueError) as error:
            raise InvalidError(f"the payload keys in {self.path} can't be used: {error}") from None
        if not keys:
            raise InvalidError(f"{self.path} has no payload key: create one with 'rowlock key create'")

        self._keys = keys
        self._file_version = version


def header_of(data: bytes) -> bytes:
    """Return the start of encrypted data, which names its key. It is empty for other data."""
    return data[:_HEADER_SIZE] if data.startswith(_MARK) else b""


def _check_format(data: bytes) -> None:
    """Raise an error unless data that starts with the mark is in the format that `Keyring` decrypts."""
    if data.startswith(_REFERENCE):
        text = "the value is stored elsewhere, and this program lacks the codec that reads it"
        raise _StoredElsewhereError(f"{text}: see {_text.LARGE_VALUES}")
    if len(data) < _OVERHEAD:
        raise Permanent("the encrypted data is truncated")
    if not data.startswith(_ENCRYPTED):
        raise UnreadableError("the data was encrypted by a later version: update this program")


def _read_keys(path: str) -> dict[bytes, bytes]:
    """Return the secrets in a file by key ID."""
    lines = [line for line in _text.read_lines(path) if line.strip() and not line.startswith("#")]
    return dict(_parse_key(line) for line in lines)


def _parse_key(line: str) -> tuple[bytes, bytes]:
    """Return the ID and the secret of a key, which are the first and the last of the three fields in its line."""
    fields = line.split()
    if len(fields) != 3 or not fields[2].startswith(_SECRET_PREFIX):
        raise ValueError("expected keys in the format of 'rowlock key'")

    key_id, _, encoded = fields
    secret = urlsafe_b64decode(encoded.removeprefix(_SECRET_PREFIX) + "=")  # the file omits the padding
    if len(secret) != _xchacha.KEY_SIZE:
        raise ValueError(f"key {key_id} is incomplete: copy the line again from its source")
    return bytes.fromhex(key_id), secret
