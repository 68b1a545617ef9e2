"""How a client finds the servers, what it shows them, and what it says when that goes wrong."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys
import tempfile
import threading
import unittest
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from rowlock import (
    Client,
    ConflictError,
    DeniedError,
    InvalidError,
    NewBatch,
    NewTask,
    NotFoundError,
    PartialError,
    PositionLostError,
    StateError,
    TaskFailedError,
    UnavailableError,
    Worker,
    task,
    use_client,
)
from rowlock._config import parse_address, resolve
from rowlock.batches import Batches
from rowlock.keyring import Keyring
from rowlock.workflows import Workflows
from tests.conformance import eventually
from tests.server import BINARY, Server


def rowlock(*arguments: str) -> str:
    return subprocess.run([BINARY, *arguments], check=True, capture_output=True, text=True).stdout


class Settings(unittest.TestCase):
    def resolve(self, *addrs: str, **environment: str) -> Any:
        return resolve(list(addrs) or None, getenv=lambda name, default: environment.get(name, default))

    def test_addresses(self) -> None:
        for text, url in [
            ("n1", "http://n1:7302"),
            ("n1:7300", "http://n1:7302"),
            ("n1:8080", "http://n1:8080"),
            ("::1", "http://[::1]:7302"),
            ("[::1]:7300", "http://[::1]:7302"),
            ("https://tasks.example.com", "https://tasks.example.com:443"),
            ("https://tasks.example.com:7302/", "https://tasks.example.com:7302"),
            ("https://example.com/team/tasks/", "https://example.com:443/team/tasks"),
            ("n1:8080/tasks", "http://n1:8080/tasks"),
        ]:
            with self.subTest(text):
                self.assertEqual(str(parse_address(text, "http")), url)
        for text in ("", "a b", "n1:x", "ftp://n1", "http://n1/a b", "http://n1/?x=1", "n1:99999"):
            with self.subTest(text), self.assertRaisesRegex(InvalidError, "address"):
                parse_address(text, "http")

    def test_key_and_token_files_may_have_a_byte_order_mark(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            token, keys = Path(directory, "token"), Path(directory, "keys")
            subprocess.run([BINARY, "key", "create", keys], check=True, capture_output=True)
            key_lines, encrypted = keys.read_text(), Keyring(str(keys)).encode("subject", b"value")
            for encoding in ("utf-8", "utf-16-le", "utf-16-be"):
                token.write_text("\ufeff# für CI\nsecret\n", encoding, newline="\r\n")
                keys.write_text("\ufeff" + key_lines, encoding, newline="\r\n")
                self.assertEqual(self.resolve(ROWLOCK_TOKEN_FILE=str(token)).read_token(), "secret")
                self.assertEqual(Keyring(str(keys)).decode("subject", encrypted), b"value")

    def test_a_huge_token_file_is_refused(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            token = Path(directory, "token")
            token.write_text("secret\n" + "#" * (4 << 20))
            with self.assertRaisesRegex(DeniedError, "larger than 4 MiB"):
                self.resolve(ROWLOCK_TOKEN_FILE=str(token)).read_token()

    def test_the_environment_is_that_of_the_command_line(self) -> None:
        self.assertEqual([str(e) for e in self.resolve().endpoints], ["http://127.0.0.1:7302"])
        config = self.resolve(ROWLOCK_ADDR="127.0.0.1:7300, localhost", ROWLOCK_TOKEN=" secret\n")
        self.assertEqual([str(e) for e in config.endpoints], ["http://127.0.0.1:7302", "http://localhost:7302"])
        self.assertEqual(config.read_token(), "secret")
        self.assertNotIn("secret", repr(config))
        self.assertEqual(self.resolve(ROWLOCK_TOKEN="secret", ROWLOCK_TASK_ID="0000000000001").read_token(), "secret")
        self.assertEqual(str(self.resolve("n1", ROWLOCK_TLS_CA="ca.pem").endpoints[0]), "https://n1:7302")

    def test_a_mounted_directory_has_the_credentials(self) -> None:
        with tempfile.TemporaryDirectory() as mounted:
            for name in ("ca.crt", "token"):
                Path(mounted, name).write_text("# new\nfirst\nsecond\n")
            config = self.resolve("n1", ROWLOCK_CREDENTIALS_DIR=mounted)
            self.assertEqual(config.read_token(), "first")
            self.assertEqual(config.endpoints[0].scheme, "https")

    def test_a_token_doesnt_travel_unencrypted(self) -> None:
        with self.assertRaisesRegex(InvalidError, "may not travel unencrypted to http://n1:7302"):
            self.resolve("n1", ROWLOCK_TOKEN="secret")


@contextlib.contextmanager
def nobody() -> Iterator[str]:
    """Hold an address at which nobody listens."""
    with socket.socket() as s:
        s.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{s.getsockname()[1]}"


class Nobody(unittest.TestCase):
    def test_no_server(self) -> None:
        with nobody() as address, self.assertLogs("rowlock", "WARNING") as logs, self.assertRaises(UnavailableError) as caught:
            Client(address, retry_for=0.3).enqueue("x")
        self.assertRegex(logs.output[0], "no server at http://127.0.0.1:[0-9]+ .connection refused.; retrying for 0.3 s")
        self.assertRegex(str(caught.exception), "start a server with 'rowlock dev', or set ROWLOCK_ADDR")


class Calls(unittest.TestCase):
    server: Server

    @classmethod
    def setUpClass(cls) -> None:
        cls.server = Server()

    @classmethod
    def tearDownClass(cls) -> None:
        cls.server.remove()

    def setUp(self) -> None:
        self.client = Client(self.server.address)
        self.addCleanup(self.client.close)

    def test_the_port_of_grpc_is_named(self) -> None:
        with self.assertRaisesRegex(InvalidError, "does not speak HTTP: is that the gRPC port"):
            Client(self.server.ports["api"], retry_for=5).enqueue("x")

    def test_a_member_that_is_gone_is_left(self) -> None:
        with nobody() as gone:
            client = Client([gone, self.server.address])
            self.assertEqual(client.get(client.enqueue("x", queue="left").id).state, "pending")

    def test_many(self) -> None:
        # More than one request takes, and one that is refused.
        tasks = [NewTask("n", {"n": n}, {"queue": "many"}) for n in range(2500)]
        tasks[7] = NewTask("n", None, {"queue": "many", "unique": "a"})
        tasks[8] = NewTask("n", None, {"queue": "many", "unique": "a"})
        with self.assertRaisesRegex(PartialError, "1 of 2500 refused, the first: .*unique") as caught:
            self.client.enqueue_many(tasks, request_id="many")
        receipts = caught.exception.receipts
        self.assertEqual([i for i, r in enumerate(receipts) if r.error], [8])
        with self.assertRaises(ConflictError):
            receipts[8].wait()
        with self.assertRaises(PartialError) as caught:
            self.client.enqueue_many(tasks, request_id="many")
        self.assertEqual([r.id for r in caught.exception.receipts], [r.id for r in receipts])
        self.assertEqual(sum(1 for _ in self.client.list(queue="many")), 2499)
        self.assertEqual(self.client.queues.get("many").pending, 2499)

    def test_batches_and_workflows_need_only_a_client(self) -> None:
        batch = Batches(self.client).create(NewBatch("b"))
        self.assertEqual(self.client.batches.get(batch.id).id, batch.id)
        self.assertEqual(list(Workflows(self.client).list()), list(self.client.workflows.list()))

    def test_values_as_people_have_them(self) -> None:
        batch = self.client.batches.create(NewBatch("b"))
        one = self.client.enqueue("x", queue="forms", run_at="2999-01-02T08:00:00Z", in_batch=batch)
        got = self.client.get(one.id)
        self.assertEqual((str(got.run_at), got.batch_id), ("2999-01-02 08:00:00+00:00", batch.id))
        with self.assertRaisesRegex(InvalidError, "'tomorrow' is not a valid time"):
            self.client.enqueue("x", run_at="tomorrow")
        with self.assertRaisesRegex(InvalidError, "1 is not an ID"):
            self.client.get(1)  # type: ignore[arg-type]

    def test_changes(self) -> None:
        first, second = (self.client.enqueue("x", queue="changes", delay=600).id for _ in range(2))
        self.client.reschedule(first, priority=9)
        self.assertEqual(self.client.get(first).priority, 9)
        self.client.move("elsewhere", first, second)
        self.assertEqual(self.client.get(second).queue, "elsewhere")
        self.assertIn("delay", self.client.explain(first).reasons[0].code)
        changes = self.client.cancel(first, "0000000000ZZZ")
        self.assertIsNone(changes[0].error)
        self.assertIsInstance(changes[1].error, NotFoundError)
        with self.assertRaises(StateError):
            self.client.reset(second)
        with self.assertRaises(TaskFailedError) as caught:
            self.client.result(first)
        self.assertEqual(caught.exception.task.reason, "cancelled")
        with self.assertRaises(TimeoutError):
            self.client.wait(second, timeout=0.01)
        self.client.delete(second)
        with self.assertRaises(NotFoundError):
            self.client.get(second)

    def test_a_task_that_nobody_can_run(self) -> None:
        receipt = self.client.enqueue("x", queue="deserted")
        waiting = threading.Thread(target=receipt.wait)
        with self.assertLogs("rowlock", "WARNING") as logs:
            waiting.start()
            eventually("it says why", lambda: logs.output)
        self.assertIn("no worker", logs.output[0])
        self.client.cancel(receipt.id)
        waiting.join(60)
        self.assertFalse(waiting.is_alive())

    def test_a_producer_that_was_forgotten(self) -> None:
        for _ in range(12):
            self.client.enqueue("x", queue="producer")
        self.client._producer._delivery._session.id = "999"
        for _ in range(3):
            self.client.enqueue("x", queue="producer")
        self.assertEqual(self.client.queues.get("producer").pending, 15)

    def test_scheduling_settings(self) -> None:
        def change(**changes: Any) -> tuple[str | None, bool | None]:
            settings = self.client.queues.set("scheduling", **changes).settings
            return settings.get("fairness"), settings.get("begun_first")

        self.addCleanup(self.client.queues.delete, "scheduling")
        self.assertEqual(change(fairness="time", begun_first=True), ("time", True))
        self.assertEqual(change(fairness=None), (None, True))
        self.assertEqual(change(fairness="time", begun_first=False), ("time", None))
        self.assertEqual(change(fairness=0), (None, None))
        self.assertRaisesRegex(InvalidError, "fairness", change, fairness="slots")

    def test_queues(self) -> None:
        settings = self.client.queues.set("settings", max_running=3, rate={"tasks": 5}).settings
        self.assertEqual((settings["max_running"], settings["rate"]["tasks"]), (3, 5))
        self.assertEqual(self.client.queues.set("settings", max_running=None).settings["max_running"], 0)
        self.client.queues.pause("settings")
        self.assertTrue(self.client.queues.get("settings").paused)
        self.client.queues.resume("settings")
        self.assertIn("settings", [q.name for q in self.client.queues.list()])

    def test_a_conflict_names_the_task_that_is_there(self) -> None:
        there = self.client.enqueue("x", queue="unique", unique="a b")
        with self.assertRaises(ConflictError) as caught:
            self.client.enqueue("x", queue="unique", unique="a b")
        self.assertEqual(caught.exception.existing_id, there.id)

    def test_a_watch_ends_when_it_is_closed(self) -> None:
        watch = self.client.watch(queue="nothing")
        ended: list[object] = []
        waiting = threading.Thread(target=lambda: ended.extend(watch))
        waiting.start()
        watch.close()
        waiting.join(30)
        self.assertFalse(waiting.is_alive())
        self.assertEqual(ended, [])

    @unittest.skipUnless(hasattr(os, "fork"), "there is no fork here")
    def test_a_process_that_was_forked_has_connections_of_its_own(self) -> None:
        self.client.enqueue("x", queue="fork")
        child = os.fork()
        if child == 0:
            status = 1
            try:
                for _ in range(20):
                    self.client.enqueue("x", queue="fork")
                status = 0
            finally:
                os._exit(status)
        for _ in range(20):
            self.client.enqueue("x", queue="fork")
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.assertEqual(self.client.queues.get("fork").pending, 41)


class Watching(unittest.TestCase):
    def test_through_a_restart(self) -> None:
        server = Server("--event-buffer", "16")
        self.addCleanup(server.remove)
        client = Client(server.address)
        with client.watch() as watch:
            first = client.enqueue("x")
            self.assertEqual(next(watch).task_id, first.id)
            server.kill()
            server.start()
            second = client.enqueue("x")
            self.assertEqual(next(watch).task_id, second.id)
            position = watch.position
        client.enqueue_many(NewTask("x") for _ in range(100))
        with self.assertRaises(PositionLostError):
            client.watch(after=position)


@task
def whoami() -> str:
    return "a worker"


class Credentials(unittest.TestCase):
    """A server with TLS and tokens, a worker that may only work, and what others are told."""

    def test_tls_and_tokens(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            os.chdir(directory)
            self.addCleanup(os.chdir, Path(__file__).parent)
            rowlock("cert", "init", "--dir", "ca")
            rowlock("cert", "issue", "--ca", "ca", "--member", "--name", "server", "--host", "127.0.0.1,localhost")
            rowlock("token", "new", "--out", "admin.token")
            server = Server(
                "--tls-cert", f"{directory}/server.pem", "--tls-key", f"{directory}/server.key",
                "--tls-ca", f"{directory}/ca/ca.pem",
                "--bootstrap-token-file", f"{directory}/admin.token",
            )  # fmt: skip
            self.addCleanup(server.remove)
            tls = {"tls_ca": "ca/ca.pem"}
            admin = Client(server.address, token_file="admin.token", **tls)  # type: ignore[arg-type]
            made = admin.call("POST", "/v1/tokens", {"name": "w", "grants": [{"role": "worker", "queues": ["default"]}]})
            working = Client(server.address, token=made["secret"], **tls)  # type: ignore[arg-type]

            receipt = admin.enqueue("whoami")
            worker = Worker([whoami], working, max_tasks=1)
            worker.run()  # with its second process, which has the same credentials
            self.assertEqual(receipt.result(), "a worker")

            with self.assertRaises(DeniedError):
                working.enqueue("whoami")
            with self.assertRaisesRegex(DeniedError, "token"):
                Client(server.address, token="wrong", **tls).enqueue("x")  # type: ignore[arg-type]
            with self.assertRaisesRegex(DeniedError, "token"):
                Worker([whoami], Client(server.address, token="wrong", **tls)).run()  # type: ignore[arg-type]
            with self.assertRaisesRegex(DeniedError, "isn't trusted .* tls_ca or ROWLOCK_TLS_CA"):
                Client(f"https://{server.address}").enqueue("x")
            with self.assertRaisesRegex(DeniedError, "requires TLS: name its authority in tls_ca"):
                Client(server.address).enqueue("x")


class Default(unittest.TestCase):
    def test_it_is_made_when_it_is_needed(self) -> None:
        # A program that never enqueues needs no server, nor settings that are right.
        script = "import rowlock; rowlock.task(abs); print('ok')"
        environment = os.environ | {"ROWLOCK_ADDR": "a b", "PYTHONPATH": str(Path(__file__).parents[1])}
        done = subprocess.run([sys.executable, "-c", script], env=environment, capture_output=True, text=True)
        self.assertEqual(done.stdout, "ok\n", done.stderr)
        self.assertIsNone(use_client(None))


if __name__ == "__main__":
    unittest.main()
