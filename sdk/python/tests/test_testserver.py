"""The real server of users' tests."""

import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import unittest
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest import mock

import rowlock
from rowlock import Client, Worker, current_task, task
from rowlock.testing import memory
from rowlock.testserver import Server
from tests.application import throw
from tests.conformance import eventually
from tests.server import BINARY, free_address

SDK = Path(__file__).parents[1]

HANDLED = """
import rowlock

@rowlock.task(on_failure=rowlock.failure_handler(kind="told")(lambda failure: None))
def crash(how):
    raise rowlock.Permanent(how) if how == "deliberate" else KeyError(how)

def test_shown(rowlock_tasks):
    crash.enqueue("shown")
    crash.enqueue("deliberate")
    rowlock_tasks.run()

def test_allowed():
    with rowlock.testing.memory(allow_failures=True) as tasks:
        crash.enqueue("allowed")
        tasks.run()
"""

CRASHING = """
import rowlock

@rowlock.task(max_attempts=1)
def crash(key):
    return {}[key]

def test_shown(rowlock_server):
    crash.enqueue("shown")
    rowlock_server.run(crash)

def test_raised(rowlock_server):
    rowlock_server.work(crash, raise_errors=True)
    crash.enqueue("raised").wait(60)
"""

KEEPING = """
import pytest, rowlock

@pytest.mark.parametrize("fixture", ["rowlock_tasks", "rowlock_server", "rowlock_tasks"])
def test_view(request, fixture):
    client = request.getfixturevalue(fixture).client
    import views
    assert views.client is rowlock.default_client()
    views.client.enqueue("mail")
    assert len(list(client.list())) == 1
"""

REDIRECTED = """
import os, pytest, rowlock

@pytest.mark.parametrize("fixtures", ["tasks", "server", "tasks server", "server tasks"])
def test_the_last_fixture_gets_the_task(request, fixtures):
    last = [request.getfixturevalue(f"rowlock_{name}") for name in fixtures.split()][-1]
    import startup
    rowlock.default_client().enqueue("mail")
    assert len(list(last.client.list())) == 1
    if fixtures.startswith("tasks"):
        assert len(request.getfixturevalue("rowlock_tasks").enqueued()) == (fixtures == "tasks")

def test_the_limit_remains():
    assert rowlock.default_client().retry_for == 3

def test_only_a_client_with_an_address_is_not_redirected(rowlock_tasks):
    rowlock.Client().enqueue("redirected")
    rowlock.Client(os.environ["ROWLOCK_URL"]).enqueue("own")
"""

PATCHING = """
from unittest import mock
import pytest, rowlock

rowlock.use_client(rowlock.Client(retry_for=0))

@pytest.fixture(autouse=True)
def a_later_mock_applies():
    yield
    with mock.patch("rowlock.Client.enqueue") as enqueue:
        assert rowlock.default_client().enqueue is enqueue
    with mock.patch("rowlock.queues.Queues.get") as get:
        assert rowlock.default_client().queues.get is get

@pytest.fixture
def by_monkeypatch(monkeypatch):
    return monkeypatch.setattr

@pytest.fixture
def by_mock():
    yield lambda *arguments: mock.patch.object(*arguments).start()
    mock.patch.stopall()

@pytest.fixture
def by_assignment():
    return setattr

@pytest.mark.parametrize("how", ["by_monkeypatch", "by_mock", "by_assignment"])
@pytest.mark.parametrize("undone_late", [False, True])
@pytest.mark.parametrize("fixture, own", [("rowlock_tasks", True), ("rowlock_tasks", False), ("rowlock_server", True)])
def test_patch(request, how, undone_late, fixture, own):
    if undone_late:
        request.getfixturevalue(how)
    block = request.getfixturevalue(fixture)
    request.getfixturevalue(how)(block.client if own else rowlock.default_client(), "enqueue", mock.sentinel.patch)
    assert rowlock.default_client().enqueue is block.client.enqueue is mock.sentinel.patch
    request.getfixturevalue(how)(block.client.queues, "get", mock.sentinel.patch)
    assert rowlock.default_client().queues.get is mock.sentinel.patch

@pytest.mark.parametrize("how", ["by_monkeypatch", "by_mock"])
@pytest.mark.parametrize("fixture", ["rowlock_tasks", "rowlock_server"])
def test_earlier_patch(request, how, fixture):
    client = rowlock.default_client()
    assert client.batches is not mock.sentinel.patch
    request.getfixturevalue(how)(client.queues, "get", mock.sentinel.patch)
    request.getfixturevalue(how)(client, "batches", mock.sentinel.patch)
    request.getfixturevalue(fixture)
    assert client.queues.get is client.batches is mock.sentinel.patch
"""


def listens(url):
    with socket.socket() as s:
        return s.connect_ex(("127.0.0.1", int(url.rpartition(":")[2]))) == 0


class Reversing:
    def encode(self, subject, data):
        return data[::-1]

    decode = encode


class TestServer(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = Path(directory.name)
        self.elsewhere = free_address()
        variables = {"ROWLOCK_BINARY": BINARY, "TMPDIR": directory.name, "PYTHONPATH": str(SDK), "ROWLOCK_URL": self.elsewhere}
        environment = mock.patch.dict(os.environ, variables)
        environment.start()
        self.addCleanup(environment.stop)
        self.addCleanup(rowlock.use_client, rowlock.use_client(None))

    def test_the_fixture_runs_the_test_of_the_readme(self):
        for name, code in re.findall(r"(?s)<!-- file: (\S+) -->\n```python\n(.*?)```", (SDK / "README.md").read_text()):
            (self.dir / name).write_text(code)
        self.assertIn("1 passed", self.pytest())

    def pytest(self):
        os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
        command = [sys.executable, "-m", "pytest", "-p", "rowlock.pytest_plugin", "-W", "error::UserWarning"]
        done = subprocess.run(command, cwd=self.dir, capture_output=True, text=True, timeout=120)
        return done.stdout + done.stderr

    def test_pytest_shows_a_crash_or_fails_the_test(self):
        (self.dir / "test_crash.py").write_text(CRASHING)
        output = self.pytest()
        self.assertRegex(output, r"(?s)= errors in Rowlock handlers =+\ntest_crash.py::test_shown: .*in crash.*KeyError: 'shown'")
        self.assertRegex(output, r"(?s)KeyError: 'raised'.*FAILED test_crash.py::test_raised.*1 failed, 1 passed(?!.*error)")

    def test_pytest_shows_the_crash_of_a_task_with_a_failure_handler(self):
        (self.dir / "test_handled.py").write_text(HANDLED)
        output = self.pytest()
        self.assertRegex(output, r"(?s)test_handled.py::test_shown: .*in crash.*KeyError: 'shown'.*2 passed")
        self.assertEqual(output.count("Traceback"), 1)

    def test_raise_errors(self):
        @task(backoff=["1d"])
        def misbehave(how):
            if how == "permanent":
                raise rowlock.Permanent("deliberately")
            if how == "in a step":
                rowlock.steps.run("crash", throw, "other")
            throw(how)

        with self.assertRaisesRegex(AssertionError, "raised ConnectionResetError"), Server(raise_errors=True) as server:
            for how, attempts, name in (("other", 2, "KeyError"), ("in a step", 2, "KeyError"), ("in a step", 1, "FinalFailure")):
                misbehave.options(max_attempts=attempts).enqueue(how)
                self.assertRaisesRegex(AssertionError, f"raised {name}", server.run, misbehave)
            misbehave.enqueue("permanent")
            misbehave.enqueue("after")
            server.run(misbehave)
            server.work(misbehave)
            misbehave.options(max_attempts=1).enqueue("listed").wait(60)
        self.assertFalse(listens(server.url))

    def test_each_server_is_empty_and_runs_the_same_worker(self):
        calls = []

        @contextmanager
        def middleware(running):
            calls.append(running.id)
            yield

        double = task(kind="double")(lambda n: 2 * n)
        worker = Worker([double], middleware=[middleware], on_stop=[lambda: calls.append("stop")])
        for n in (1, 2):
            with Server() as server:
                server.work(worker)
                self.assertEqual(double.enqueue(n).result(60), 2 * n)
            self.assertFalse(listens(server.url))
            self.assertEqual(list(self.dir.iterdir()), [])
        self.assertEqual(calls, ["0000000000001", "stop"] * 2)

    def test_the_clients_of_the_application_are_borrowed(self):
        default, of_task, of_worker, other = clients = [Client(codec=Reversing(), retry_for=1) for _ in range(4)]
        rowlock.use_client(default)
        os.environ |= {"ROWLOCK_EAGER": "1", "ROWLOCK_TLS_CA": "missing.pem"}
        before, seen = dict(os.environ), []
        note = task(kind="note", client=of_task)(lambda text: seen.append(text))
        with Server() as server:
            server.connect(other)
            note.enqueue("task")
            for client in (default, other, Client(codec=Reversing())):
                client.enqueue(note.new("client"))
            self.assertEqual(seen, [])
            server.run(Worker([note], of_worker, concurrency=1))
            self.assertEqual(seen, ["task", "client", "client", "client"])
            self.assertIs(server.client, default)
            self.assertIsInstance(default.codec, Reversing)
        self.assertEqual(dict(os.environ), before)
        self.assertIs(rowlock.default_client(), default)
        for client in clients:
            self.assertIn(self.elsewhere, str(client._caller.config.endpoints[0]))

    def test_clients_that_a_module_keeps_reach_later_servers(self):
        with Server():
            default, own, fixed = rowlock.default_client(), Client(), Client(self.elsewhere)
            default.enqueue = mock.Mock()
        for _ in range(2):
            with Server() as server:
                for client in (default, own):
                    client.enqueue("mail")
                self.assertEqual(len(list(server.client.list())), 2)
                self.assertIn(self.elsewhere, str(fixed._caller.config.endpoints[0]))
            self.assertFalse(default._caller.closed)
            self.assertIn(self.elsewhere, str(default._caller.config.endpoints[0]))
            rowlock.default_client()  # as a test without the fixture may

    def test_a_kept_default_client_follows_both_fixtures(self):
        (self.dir / "views.py").write_text("import rowlock\nclient = rowlock.default_client()\n")
        for first in ("import views", ""):  # at collection, or during the first test
            (self.dir / "test_views.py").write_text(first + KEEPING)
            self.assertIn("3 passed", self.pytest())

    def test_a_client_that_is_installed_before_the_tests_follows_both_fixtures(self):
        [startup] = re.findall(r"```python\n(# startup.py\n[^`]*)```", (SDK / "README.md").read_text())
        for name, code in {"startup.py": startup, "conftest.py": "import startup", "test_views.py": REDIRECTED}.items():
            (self.dir / name).write_text(code)
        with Server() as usual:
            self.assertIn("6 passed", self.pytest())
            self.assertEqual([t.kind for t in usual.client.list()], ["own"])

    def test_memory_redirects_the_client_that_a_server_left(self):
        with Server():
            kept = rowlock.default_client()
        later = rowlock.default_client()
        with memory() as tasks:
            for client in (kept, later):
                client.enqueue("mail")
        tasks.assert_enqueued("mail", times=2)
        for client in (kept, later):
            self.assertIn(self.elsewhere, str(client._caller.config.endpoints[0]))

    def test_clients_without_an_address_use_the_block(self):
        for block in (memory, Server):
            earlier, fixed = Client(), Client(self.elsewhere)
            mail = task(kind="mail", client=Client())(lambda: None)
            with block() as inside:
                new = Client()
                for client in (earlier, new):
                    client.enqueue("mail")
                mail.enqueue()
                self.assertEqual(len(list(inside.client.list())), 3)
                self.assertIn(self.elsewhere, str(fixed._caller.config.endpoints[0]))
            for client in (earlier, new) if block is memory else (earlier,):
                self.assertIn(self.elsewhere, str(client._caller.config.endpoints[0]))

    def test_a_new_client_uses_a_server_that_is_inside_memory(self):
        with memory() as tasks, Server() as server:
            Client().enqueue("mail")
            self.assertEqual((len(tasks.enqueued()), len(list(server.client.list()))), (0, 1))

    def test_memory_leaves_the_client_of_an_outer_block(self):
        for block in (Server, memory):
            with block() as outer, memory() as inner:
                outer.client.enqueue("outer")
                rowlock.default_client().enqueue("inner")
                self.assertEqual([[t.kind for t in each.client.list()] for each in (outer, inner)], [["outer"], ["inner"]])

    def test_receipts_stay_in_memory_after_the_block(self):
        double = task(kind="double")(lambda n: 2 * n)
        os.environ["ROWLOCK_TLS_CA"] = "missing.pem"
        with memory() as tasks:
            tasks.client.codec = Reversing()
            receipts = [double.enqueue(1), tasks.client.enqueue(double.new(2)), double.receipt("0000000000001")]
            self.assertEqual(receipts[0].result(), 2)
        with memory():
            self.assertEqual([receipt.result() for receipt in receipts], [2, 4, 2])
            self.assertEqual(tasks.client.get(receipts[1].id).state, "completed")

    def test_the_memory_client_stays_in_memory_after_the_block(self):
        with memory() as tasks:
            client = tasks.client
            rowlock.default_client().enqueue("during")
        client.enqueue("after")
        self.assertEqual(sorted(t.kind for t in client.list()), ["after", "during"])

    def test_a_mock_of_the_default_client_ends_with_the_block(self):
        rowlock.default_client()
        with memory() as tasks:
            patch = mock.patch.object(tasks.client, "get", return_value="mocked")
            patch.start()
            self.assertEqual(rowlock.default_client().get("id"), "mocked")
        self.assertNotIsInstance(rowlock.default_client().get, mock.Mock)
        patch.stop()

    def test_no_patch_outlives_its_test(self):
        (self.dir / "test_patches.py").write_text(PATCHING)
        self.assertIn("= 22 passed in", self.pytest())

    def test_a_setting_that_is_undone_after_the_block_gets_its_usual_value(self):
        os.environ["ROWLOCK_EAGER"] = "1"
        names = ("codec", "retry_for", "eager")
        for installed in (Client(retry_for=7), None):
            for blocks in ([memory], [Server], [memory, Server]):
                with self.subTest(installed=installed, blocks=blocks):
                    rowlock.use_client(installed)
                    with ExitStack() as patches:
                        with ExitStack() as entered:
                            for block in blocks:
                                entered.enter_context(block())
                            client = rowlock.default_client()
                            for name in names * 2:
                                patches.enter_context(mock.patch.object(client, name, object()))
                        usual = [getattr(client, name) for name in names]
                    self.assertEqual([getattr(client, name) for name in names], usual)

    def test_a_setting_can_take_the_value_that_it_had_in_a_block(self):
        client = Client(eager=True)
        rowlock.use_client(client)
        with memory():
            client.eager = True  # never undone
        with memory():
            self.assertFalse(client.eager)
        client.eager = False
        self.assertFalse(client.eager)

    def test_a_patch_from_before_the_block_lasts_until_it_is_stopped(self):
        client = rowlock.default_client()
        patch = mock.patch.object(client, "get")
        mocked = patch.start()
        with memory():
            client.get = mock.Mock()
        self.assertIs(client.get, mocked)
        with memory():
            patch.stop()
        self.assertIsNot(client.get, mocked)

    def test_a_late_clean_up_does_not_reach_the_usual_servers(self):
        with Server() as server:
            pass
        self.assertRaises(rowlock.errors.ClosedError, server.client.delete, "0000000000001")

    def test_the_usual_settings_need_not_be_valid(self):
        os.environ["ROWLOCK_TLS_CA"] = "missing.pem"
        with Server() as server:
            server.client.enqueue("mail")

    def test_threads_close_their_database_connections(self):
        program = """if True:
            import rowlock.testserver
            from django.conf import settings
            from django.db import connections

            settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db", "CONN_MAX_AGE": None}})
            used, rowlock._worker.runner.THREAD_EXIT_TIMEOUT = [], 60

            @rowlock.task
            def query():
                used.append(connections["default"])
                used[-1].ensure_connection()

            with rowlock.testserver.Server() as server:
                server.work(rowlock.Worker([query], on_start=[query]))
                query.enqueue().result(60)
            print([c.connection for c in used])"""
        self.assertEqual(subprocess.check_output([sys.executable, "-c", program], cwd=self.dir, timeout=120), b"[None, None]\n")

    def test_a_running_handler_is_stopped_at_the_end(self):
        started, causes = threading.Event(), []

        @task
        def endless():
            started.set()
            try:
                current_task().sleep(3600)
            except rowlock.Stopped as e:
                causes.append(e.cause)
                raise

        with Server() as server:
            server.work(endless)
            endless.enqueue()
            self.assertTrue(started.wait(60))
        self.assertEqual(causes, ["shutdown"])

    def test_errors_of_a_worker_reach_the_test(self):
        def fail():
            raise ZeroDivisionError

        idle = task(kind="idle")(lambda: None)
        with self.assertRaises(KeyError), Server() as server:
            for start in (server.work, server.run):
                self.assertRaises(ZeroDivisionError, start, Worker([idle], on_start=[fail]))
            self.assertRaisesRegex(rowlock.InvalidError, "at least one task", server.work)
            self.assertRaisesRegex(TypeError, "expected a Worker", server.work, fail)
            raise KeyError
        self.assertEqual(list(self.dir.iterdir()), [])

    def test_servers_of_parallel_processes_end_when_those_are_killed(self):
        program = """if True:
            import os, rowlock.testserver
            with rowlock.testserver.Server() as server:
                if os.fork() == 0:  # this process survives
                    os.setsid()
                    print(server.url, flush=True)
                os.read(0, 1)
                os._exit(0)"""
        options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "start_new_session": True}
        with subprocess.Popen([sys.executable, "-c", program], **options) as process, Server() as own:
            url = process.stdout.readline().strip()
            self.assertNotEqual(url, own.url)
            self.assertTrue(listens(url))
            self.assertEqual(len(list(self.dir.iterdir())), 2)
            os.killpg(process.pid, signal.SIGKILL)
            eventually("the removal of its data", lambda: len(list(self.dir.iterdir())) == 1)
            self.assertFalse(listens(url))
            self.assertTrue(listens(own.url))

    def test_a_server_that_cannot_start_says_why(self):
        self.assertRaisesRegex(rowlock.RowlockError, "(?s)did not become ready.*--no-such-flag", Server("--no-such-flag").__enter__)
        self.assertEqual(list(self.dir.iterdir()), [])
        os.environ["ROWLOCK_BINARY"] = str(self.dir / "missing")
        self.assertRaisesRegex(rowlock.RowlockError, "ROWLOCK_BINARY is .*missing", Server().__enter__)
        os.environ |= {"ROWLOCK_BINARY": "", "PATH": str(self.dir)}
        self.assertRaisesRegex(rowlock.RowlockError, "not installed: install the package rowlock-server", Server().__enter__)
