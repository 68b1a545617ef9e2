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
_BLOCK_SIZE = 64
_CONSTANT = b"expand 32-byte k"  # the first row of ChaCha20's state; the key fills the next two, and the nonce the last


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
        from cryptography.hazmat.primitives.ciphers import Cipher, algorithms
        from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
    except ImportError:
        raise InvalidError("payload keys require the cryptography package: pip install cryptography") from None
    prefix = nonce[:_NONCE_PREFIX_SIZE]
    block = Cipher(algorithms.ChaCha20(key, prefix), None).encryptor().update(bytes(_BLOCK_SIZE))
    return ChaCha20Poly1305(_hchacha20(block, prefix))


def _short_nonce(nonce: bytes) -> bytes:
    """Return the 12-byte nonce that goes with the subkey."""
    return b"\0\0\0\0" + nonce[_NONCE_PREFIX_SIZE:]


def _hchacha20(block: bytes, nonce_prefix: bytes) -> bytes:
    """Derive a subkey, as in section 2.2 of the draft, from ChaCha20's block for the same key and nonce.

    The subkey is the first and last row of the state after the rounds. A block is that state plus the initial one, word by word.
    """
    final = struct.unpack("<4I32x4I", block)
    initial = struct.unpack("<8I", _CONSTANT + nonce_prefix)
    return struct.pack("<8I", *[(total - word) & _WORD_MASK for total, word in zip(final, initial, strict=True)])
