"""A token that is replaced while a request is in flight."""

import asyncio
import subprocess
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from rowlock import Client, DeniedError, Worker, task
from rowlock._http import Transport
from tests.server import BINARY, Server


@task
def outlive_a_token() -> None:
    pass


class TokenRotation(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        bootstrap = Path(directory.name, "bootstrap")
        subprocess.run([BINARY, "token", "new", "--out", bootstrap], check=True, capture_output=True)
        self.server = Server("--bootstrap-token-file", str(bootstrap))
        self.addCleanup(self.server.remove)
        self.admin = Client(self.server.address, token_file=str(bootstrap))
        self.addCleanup(self.admin.close)
        self.file = Path(directory.name, "token")
        self.switch_to("first")

    def switch_to(self, name: str) -> None:
        created = self.admin.call("POST", "/v1/tokens", {"name": name, "grants": [{"role": "worker"}]})
        draft = self.file.with_suffix(".new")
        draft.write_text(created["secret"])
        draft.replace(self.file)

    def test_a_worker_runs_until_its_current_token_is_revoked(self) -> None:
        def run_a_task() -> None:
            self.admin.wait(self.admin.enqueue("outlive_a_token", {}).id, timeout=60)

        with Client(self.server.address, token_file=str(self.file)) as client, ThreadPoolExecutor() as threads:
            worker = Worker([outlive_a_token], client)
            running = threads.submit(worker.run)
            try:
                run_a_task()
                for old, new in ("first", "second"), ("second", "third"):
                    self.switch_to(new)
                    self.admin.call("DELETE", f"/v1/tokens/{old}")
                    run_a_task()
                self.assertFalse(running.done())
                self.admin.call("DELETE", "/v1/tokens/third")
                self.assertIsInstance(running.exception(60), DeniedError)
            finally:
                worker.stop()

    def test_an_async_call_uses_the_new_token(self) -> None:
        rotations = [("first", "second")]
        read = Transport.token

        def read_and_rotate(transport: Transport) -> str:
            token = read(transport)
            if transport.config.token_file == str(self.file) and rotations:
                old, new = rotations.pop(0)
                self.switch_to(new)
                self.admin.call("DELETE", f"/v1/tokens/{old}")
            return token

        async def call() -> None:
            with Client(self.server.address, token_file=str(self.file)) as client:
                self.assertEqual((await client.acall("GET", "/v1/whoami"))["name"], "second")

        with mock.patch.object(Transport, "token", read_and_rotate):
            asyncio.run(call())
