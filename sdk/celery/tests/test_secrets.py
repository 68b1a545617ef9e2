"""Errors that quote an encrypted payload."""

import os
import tempfile
from pathlib import Path
from unittest import mock

from tests.harness import Case, until

MARKER = "planted-secret"


class Secrets(Case):
    def test_errors_are_stored_as_their_class(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        keys = f"{directory.name}/keys"
        self.rowlock("key", "create", keys)
        environment = mock.patch.dict(os.environ, ROWLOCK_PAYLOAD_KEYS=keys)
        environment.start()
        self.addCleanup(environment.stop)
        site = self.new_site()
        site.worker()

        task = site.wait_for_state(site.send("decline", MARKER), "dead_letter")
        self.assertEqual(task["errors"][-1]["message"], "DeclinedError")
        self.assertIn(MARKER, site.client.get(task["id"]).errors[-1].detail)
        until(lambda: MARKER in site.client.output(task["id"]), "the full error in the output")

        unreadable = site.client.enqueue("shop.note", MARKER.encode() + b"\xff", queue=site.queue)
        task = site.wait_for_state(unreadable.id, "dead_letter")
        self.assertEqual(task["errors"][-1]["message"], "The payload is not a readable Celery message: UnicodeDecodeError")

        files = b"".join(path.read_bytes() for path in Path(self.server.dir).rglob("*") if path.is_file())
        self.assertTrue(b"DeclinedError" in files)
        self.assertFalse(MARKER.encode() in files)
