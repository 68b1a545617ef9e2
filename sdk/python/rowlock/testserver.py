"""A real server for a test, with the application's own worker. In pytest, it is the fixture `rowlock_server`.

with rowlock.testserver.Server() as server:
    server.work("app:worker", raise_errors=True)
    assert greet.enqueue("Ada").result(timeout=10) == "Hello Ada"
"""

from __future__ import annotations

import copy
import decimal
import inspect
import json
import os
import re
import subprocess
import threading
from collections.abc import Mapping
from concurrent.futures import Future, wait
from contextlib import ExitStack
from typing import Any, Protocol

from rowlock import _api, _app, _declaration, _dev_server, _django, _handlers, _test_client, outbox
from rowlock._handler_errors import HandlerErrors
from rowlock._worker.hosting import hosting
from rowlock.client import Client, default_client
from rowlock.errors import RowlockError
from rowlock.tasks import Task, defined
from rowlock.worker import Worker

__all__ = ["Server"]

Target = str | Worker | Task[..., Any, Any]
"""A worker, a task, or a target of `python -m rowlock worker`, such as "shop.tasks" or "app:worker"."""

_CREDENTIALS = ("TOKEN", "TOKEN_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY", "CREDENTIALS_DIR")


class _URL(Protocol):
    """SQLAlchemy's URL, whose `str` hides the password."""

    def render_as_string(self, hide_password: bool = ...) -> str: ...


class Server:
    """An empty server for the duration of a `with` block. `flags` are those of `rowlock dev`.

    Within the block, the default client, the clients of tasks and every client without an address use this server. So do
    subprocesses, through ROWLOCK_URL and ROWLOCK_ADDR. For any other client, call `connect`.
    """

    url: str
    """The address of the HTTP API and the dashboard."""
    client: Client
    """The default client."""

    def __init__(self, *flags: str, raise_errors: bool = False) -> None:
        self._flags = flags
        self.raise_errors = raise_errors
        """The default for `work` and `run`."""

    def __enter__(self) -> Server:
        with ExitStack() as self._undo:
            self._connected: list[Client] = []
            self._errors: list[HandlerErrors] = []
            self._workers = ExitStack()
            grpc, http = self._undo.enter_context(_dev_server.running(self._flags))
            self.url = f"http://{http}"
            self._address = grpc
            variables = {"URL": self.url, "ADDR": grpc, "EAGER": "0", **dict.fromkeys(_CREDENTIALS)}
            in_usual_environment = self._undo.enter_context(ExitStack())
            self._undo.callback(_set_environment, _set_environment({f"ROWLOCK_{k}": v for k, v in variables.items()}))
            self._undo.enter_context(_test_client.adopting(lambda _: None))  # they find this server in the environment
            self.client, *kept = self._undo.enter_context(_test_client.block(in_usual_environment))
            if not _test_client.is_configured(self.client):  # there was no default client
                Client.__init__(self.client)  # this test may have other payload keys
                # A late clean-up through this server must not reach the application's usual servers.
                self._undo.callback(setattr, self, "client", self._undo.enter_context(Client()))
            self._connect_application()
            for client in kept:
                if not ((transport := _api.transport_of(client)) and transport.closed):
                    self.connect(client)
            self._undo = self._undo.pop_all()
        return self

    def __exit__(self, failing: object = None, *_: object) -> None:
        with self._undo:
            for errors in self._errors:
                self._undo.callback(errors.check, failing)
            self._workers.close()  # first, or their handlers would reach the application's usual servers

    def connect(self, client: Client) -> None:
        """Make an existing client use this server until the block ends. It keeps its codec."""
        if client not in self._connected:
            self._connected.append(client)
            self._undo.enter_context(
                _test_client.redirecting(client, addrs=self.url, codec=client.codec, retry_for=client.retry_for, eager=False)
            )
            self._undo.callback(client.close)

    def work(self, *targets: Target, raise_errors: bool | None = None) -> None:
        """Run workers in the background until the block ends. They are ready when the call returns.

        A `Worker` is copied with its middleware, hooks and settings, so every test can use the same one.
        A handler's unexpected exception is printed. With `raise_errors`, it causes an `AssertionError` when the block ends.
        """
        for worker in self._copies(targets, self._collect(raise_errors), until_empty=False):
            ended = self._start(worker)
            while not worker.ready.wait(0.05):
                if ended.done():
                    ended.result()
                    break

    def run(self, *targets: Target, raise_errors: bool | None = None) -> None:
        """Like `work`, but return when the workers have no task left to run. It does not wait for delays and retries.

        With `raise_errors`, this call raises the `AssertionError`.
        """
        errors = self._collect(raise_errors)
        for ended in [self._start(worker) for worker in self._copies(targets, errors, until_empty=True)]:
            ended.result()
        errors.check()

    def deliver_outbox(self, dsn: str | _URL, *, table: str = outbox.TABLE) -> tuple[int, int]:
        """Relay the committed rows of an outbox table to this server, and return how many were enqueued and rejected.

        `dsn` is a PostgreSQL or SQLAlchemy URL, such as `engine.url`, or a string of `key=value` pairs.
        A rejected row stays in the table with its error.
        """
        if hasattr(dsn, "render_as_string"):  # with a driver's name, the relay expects SQLAlchemy's encodings of a space
            dsn = re.sub(r"^postgresql:", "postgresql+psycopg2:", dsn.render_as_string(hide_password=False))
        else:
            dsn = re.sub(r"^postgresql\+\w+:", "postgresql:", dsn)
        command = [_dev_server.find_binary(), "outbox", "--once", "-o", "json", "--addr", self._address, "--table", table]
        done = subprocess.run([*command, "--dsn", dsn], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RowlockError(f"cannot deliver the outbox: {done.stderr.strip()}")
        counts = json.loads(done.stdout)
        return counts["enqueued"], counts["refused"]

    def _collect(self, raise_errors: bool | None) -> HandlerErrors:
        self._errors.append(errors := HandlerErrors(self.raise_errors if raise_errors is None else raise_errors))
        return errors

    def _connect_application(self) -> None:
        for client in (default_client(), *(_declaration.declared(task).client for task in list(defined.values()))):
            if client is not None:
                self.connect(client)

    def _copies(self, targets: tuple[Target, ...], errors: HandlerErrors, until_empty: bool) -> list[Worker]:
        """Return a new worker for each worker among the targets, and one for all their tasks."""
        workers = []
        groups = []
        for target in targets:
            found = _app.find(target) if isinstance(target, str) else target
            if isinstance(found, Worker):
                workers.append(found)
            elif isinstance(found, (Task, list)):
                groups.append(found if isinstance(found, list) else [found])
            else:
                raise TypeError(f"expected a Worker, a task or the name of a module, not {found!r}")
        tasks = _handlers.select(*groups)
        if tasks or not workers:
            workers.append(Worker(tasks))
        self._connect_application()  # the imports may have added clients
        for worker in workers:
            self.connect(worker.client or default_client())
        return [_copy(worker, errors, until_empty=until_empty, grace_period=0, heartbeat_process=False) for worker in workers]

    def _start(self, worker: Worker) -> Future[None]:
        ended: Future[None] = Future()
        decimals = decimal.getcontext().copy()  # as the application's imports have left it

        def run() -> None:
            decimal.setcontext(decimals)
            try:
                _django.in_own_thread(worker.run)  # the start and stop hooks run here
            except BaseException as e:
                ended.set_exception(e)
            else:
                ended.set_result(None)

        def stop() -> None:
            worker.stop()
            wait([ended])
            if worker.ready.is_set() and not worker.until_empty:  # `work` and `run` have raised any other error
                ended.result()

        threading.Thread(target=run, name="rowlock-test-worker", daemon=True).start()
        self._workers.callback(stop)
        return ended


def _copy(worker: Worker, errors: HandlerErrors, **changes: Any) -> Worker:
    """Return a worker with the same settings that has not run yet."""
    settings = {name: getattr(worker, name) for name in inspect.signature(Worker).parameters if name != "tasks"}
    new = copy.copy(worker)
    Worker.__init__(new, hosting(worker).selection(), **settings | changes)
    hosting(new).in_test = True
    hosting(new).on_failure = errors.add
    return new


def _set_environment(values: Mapping[str, str | None]) -> dict[str, str | None]:
    """Set or remove variables, and return their previous values."""
    before = {name: os.environ.pop(name, None) for name in values}
    os.environ.update({name: value for name, value in values.items() if value is not None})
    return before
