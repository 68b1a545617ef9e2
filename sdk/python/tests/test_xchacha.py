"""XChaCha20-Poly1305 against the draft that specifies it."""

import random
import struct
import unittest

from rowlock import _xchacha
from tests.test_optional import needs


def hchacha20(key: bytes, prefix: bytes) -> bytes:
    """Follow section 2.2 of the draft."""
    state = list(struct.unpack("<16I", b"expand 32-byte k" + key + prefix))
    columns = [(0, 4, 8, 12), (1, 5, 9, 13), (2, 6, 10, 14), (3, 7, 11, 15)]
    diagonals = [(0, 5, 10, 15), (1, 6, 11, 12), (2, 7, 8, 13), (3, 4, 9, 14)]
    for a, b, c, d in (columns + diagonals) * 10:
        for total, addend, rotated, bits in ((a, b, d, 16), (c, d, b, 12), (a, b, d, 8), (c, d, b, 7)):
            state[total] = (state[total] + state[addend]) % 2**32
            mixed = state[rotated] ^ state[total]
            state[rotated] = (mixed << bits | mixed >> (32 - bits)) % 2**32
    return struct.pack("<8I", *state[:4], *state[12:])


class XChaCha(unittest.TestCase):
    @needs("cryptography")
    def test_every_nonce_gets_the_subkey_of_the_draft(self) -> None:
        from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

        rng = random.Random(1)
        # ChaCha20 takes the start of a nonce as its counter, which these two put at its ends.
        for nonce in (bytes(24), b"\xff" * 24, *(rng.randbytes(24) for _ in range(200))):
            key, data = rng.randbytes(32), rng.randbytes(rng.randrange(200))
            expected = ChaCha20Poly1305(hchacha20(key, nonce[:16])).encrypt(bytes(4) + nonce[16:], data, b"subject")
            self.assertEqual(_xchacha.encrypt(key, nonce, data, b"subject"), expected)
            self.assertEqual(_xchacha.decrypt(key, nonce, expected, b"subject"), data)
