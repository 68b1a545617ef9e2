"""Watches and shared waits use the token of their own client."""

import subprocess
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from rowlock import Client, DeniedError, NotFoundError
from tests.conformance import LONGEST
from tests.server import BINARY, Server


class WatchToken(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        bootstrap, own = Path(directory.name, "bootstrap"), Path(directory.name, "watcher")
        subprocess.run([BINARY, "token", "new", "--out", bootstrap], check=True)
        server = Server("--bootstrap-token-file", str(bootstrap))
        self.addCleanup(server.remove)
        admin = Client(server.address, token_file=str(bootstrap))
        self.addCleanup(admin.close)
        self.server, self.admin, self.token_file = server, admin, own

    @mock.patch("rowlock._waits.MAX_LONG_POLLS", 0)
    def test_a_shared_wait_cannot_read_the_task_of_another_team(self):
        def team(name):
            token = self.admin.call("POST", "/v1/tokens", {"name": name, "grants": [{"role": "reader", "queues": [name]}]})
            return Client(self.server.address, token=token["secret"])

        waiting, ended = (self.admin.enqueue("x", queue="red").id for _ in range(2))
        self.admin.cancel(ended)
        with ThreadPoolExecutor(1) as thread, team("red") as red, team("blue") as blue:
            own_wait = thread.submit(red.wait, waiting, LONGEST)
            self.assertEqual(red.wait(ended, LONGEST).state, "cancelled")
            self.assertRaises((DeniedError, NotFoundError), blue.wait, ended, LONGEST)
            self.admin.cancel(waiting)
            self.assertEqual(own_wait.result().state, "cancelled")

    def test_a_watch_continues_until_the_current_token_is_revoked(self):
        server, admin, own = self.server, self.admin, self.token_file

        def switch_to(name):
            own.write_text(
                admin.call("POST", "/v1/tokens", {"name": name, "grants": [{"role": "viewer", "queues": [name]}]})["secret"]
            )

        switch_to("first")
        with Client(server.address, token_file=str(own)) as client, client.watch() as watch:
            switch_to("second")
            admin.call("DELETE", "/v1/tokens/first")
            seen = threading.Event()

            def enqueue():  # the first stream skips these events until the server closes it
                while not seen.wait(0.05):
                    admin.enqueue("x", queue="second")

            producer = threading.Thread(target=enqueue)
            producer.start()
            try:
                self.assertEqual(next(watch).queue, "second")
            finally:
                seen.set()
                producer.join()
            admin.call("DELETE", "/v1/tokens/second")
            with self.assertRaisesRegex(DeniedError, "unknown token"):
                list(watch)
