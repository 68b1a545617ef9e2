"""A client whose token has only the enqueuer role."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from rowlock import Client, ConflictError, DeniedError
from tests.server import BINARY, Server


class Enqueuer(unittest.TestCase):
    def test_it_enqueues_and_sees_no_other_task(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        bootstrap, own = Path(directory.name, "bootstrap"), Path(directory.name, "web")
        subprocess.run([BINARY, "token", "new", "--out", bootstrap], check=True)
        server = Server("--bootstrap-token-file", str(bootstrap))
        self.addCleanup(server.remove)
        admin = Client(server.address, token_file=str(bootstrap))
        self.addCleanup(admin.close)
        own.write_text(admin.call("POST", "/v1/tokens", {"name": "web", "grants": [{"role": "enqueuer"}]})["secret"])

        with Client(server.address, token_file=str(own)) as client:
            receipt = client.enqueue("x", unique="k")
            self.assertEqual(admin.get(receipt.id).state, "pending")
            duplicate = client.enqueue("x", unique="k", unique_mode="return")
            self.assertEqual((duplicate.id, duplicate.existing), ("", True))
            with self.assertRaisesRegex(DeniedError, "unique key"):
                duplicate.result()
            with self.assertRaises(ConflictError) as refusal:
                client.enqueue("x", unique="k")
            self.assertEqual(refusal.exception.existing_id, "")
            with self.assertRaises(DeniedError):
                client.enqueue("x", unique="k", unique_mode="replace")
            with self.assertRaises(DeniedError):
                receipt.result()
