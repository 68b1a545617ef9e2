"""XChaCha20-Poly1305, as in draft-irtf-cfrg-xchacha-03.

It is ChaCha20-Poly1305 with a nonce that is long enough to be chosen at random. HChaCha20 derives a subkey from the key and the
first 16 bytes of the nonce, and the cryptography package encrypts with that subkey and the rest of the nonce.
"""

from __future__ import annotations

import struct
from typing import Any

from rowlock.errors import InvalidError

KEY_SIZE = 32
NONCE_SIZE = 24
TAG_SIZE = 16

_NONCE_PREFIX_SIZE = 16
_WORD_MASK = 0xFFFFFFFF
_DOUBLE_ROUNDS = 10

# The indexes of the words that each quarter round mixes, in a state of four rows and four columns (RFC 8439, section 2.3).
_COLUMNS = ((0, 4, 8, 12), (1, 5, 9, 13), (2, 6, 10, 14), (3, 7, 11, 15))
_DIAGONALS = ((0, 5, 10, 15), (1, 6, 11, 12), (2, 7, 8, 13), (3, 4, 9, 14))


def encrypt(key: bytes, nonce: bytes, data: bytes, associated: bytes) -> bytes:
    """Return the ciphertext, followed by a tag that also authenticates `associated`."""
    ciphertext: bytes = _cipher(key, nonce).encrypt(_short_nonce(nonce), data, associated)
    return ciphertext


def decrypt(key: bytes, nonce: bytes, ciphertext: bytes, associated: bytes) -> bytes:
    """Reverse `encrypt`, or raise the cryptography package's `InvalidTag`."""
    data: bytes = _cipher(key, nonce).decrypt(_short_nonce(nonce), ciphertext, associated)
    return data


def _cipher(key: bytes, nonce: bytes) -> Any:
    """Return the ChaCha20-Poly1305 cipher for a nonce. Raise `InvalidError` if the cryptography package is missing."""
    try:
        from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
    except ImportError:
        raise InvalidError("payload keys require the cryptography package: pip install cryptography") from None
    return ChaCha20Poly1305(_hchacha20(key, nonce[:_NONCE_PREFIX_SIZE]))


def _short_nonce(nonce: bytes) -> bytes:
    """Return the 12-byte nonce that goes with the subkey."""
    return b"\0\0\0\0" + nonce[_NONCE_PREFIX_SIZE:]


def _hchacha20(key: bytes, nonce_prefix: bytes) -> bytes:
    """Derive a subkey, as in section 2.2 of the draft."""
    state = list(struct.unpack("<16I", b"expand 32-byte k" + key + nonce_prefix))
    for _ in range(_DOUBLE_ROUNDS):
        for indexes in _COLUMNS + _DIAGONALS:
            _quarter_round(state, *indexes)
    return struct.pack("<8I", *state[:4], *state[12:])


def _quarter_round(state: list[int], a: int, b: int, c: int, d: int) -> None:
    """Mix four words of the state. The indexes are named as in RFC 8439, section 2.1."""
    for total, addend, rotated, bits in ((a, b, d, 16), (c, d, b, 12), (a, b, d, 8), (c, d, b, 7)):
        state[total] = (state[total] + state[addend]) & _WORD_MASK
        mixed = state[rotated] ^ state[total]
        state[rotated] = (mixed << bits | mixed >> (32 - bits)) & _WORD_MASK
