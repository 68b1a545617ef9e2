"""Runs the Python code of the Celery guide and the Flask section as it is written, with a server, and with a Celery worker."""

import ast
import asyncio
import contextlib
import contextvars
import functools
import inspect
import re
import textwrap
import types
from collections import Counter, defaultdict
from pathlib import Path

import celery
from celery.contrib.testing.worker import start_worker
from celery.signals import before_task_publish

import rowlock
from rowlock import _hooks, hooks
from tests.application import Case
from tests.conformance import eventually

SDK = Path(__file__).parents[1]


def blocks(name):
    """Return the Python blocks of a page."""
    return [textwrap.dedent(code) for code in re.findall(r"(?ms)^ *```python\n(.*?)^ *```$", (SDK / name).read_text())]


def execute(code, namespace):
    result = eval(compile(code, "guide", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT, dont_inherit=True), namespace)
    if inspect.iscoroutine(result):
        asyncio.run(result)


class Guide(Case):
    def module(self, name, **values):
        """Return the namespace of an application's module. The hooks that a guide registers in it are removed after the test."""
        namespace = vars(types.ModuleType(name))
        namespace["contextlib"] = contextlib
        namespace |= {"rowlock": rowlock, "current_tenant": contextvars.ContextVar("tenant", default="acme"), **values}
        self.addCleanup(lambda: [hooks.remove(value) for value in namespace.values()])
        return namespace


class FromCelery(Guide):
    """The same checks pass for the Celery code and for its translation."""

    def setUp(self):
        self.attempts, self.reports, self.tenants, self.statuses = Counter(), [], {}, defaultdict(list)
        self.app = app = celery.Celery("shop", broker="memory://", backend="cache+memory://")
        app.conf.update(broker_transport_options={"polling_interval": 0.01}, worker_hijack_root_logger=False)
        app.conf.worker_prefetch_multiplier = 0  # with a limit, the worker pauses for seconds
        app.task = functools.partial(app.task, shared=False)  # or the apps of later tests would get these tasks
        self.addCleanup(app.close)
        self.blocks = blocks("docs/celery.md")

    def load(self, system, tenant, **values):
        def deliver(to):
            self.attempts[to] += 1
            self.tenants[to] = tenant()
            if to == "invalid" or (to == "flaky" and self.attempts[to] == 1):
                raise ValueError(to) if to == "invalid" else ConnectionError(to)

        def set_status(task_id, status):
            self.statuses[task_id].append(status)

        names = self.module("shop.tasks", app=self.app, deliver=deliver, set_status=set_status, **values)
        for code in self.blocks:
            if code.startswith(f"# {system}\n"):
                execute(code, names)
        return names

    def report(self):
        def report(text):
            self.reports.append(text)

        return report

    def start_celery(self):
        worker = start_worker(self.app, queues=["celery", "mail"], perform_ping_check=False, loglevel="CRITICAL")
        worker.__enter__()
        self.addCleanup(worker.__exit__, None, None, None)

    def check(self, names):
        names["send_newsletter"](["bob", "flaky"])
        eventually("the first report", lambda: self.reports)
        names["send_newsletter"](["eve", "invalid"])
        eventually("the second report", lambda: len(self.reports) == 2 and "eve" in self.tenants)
        self.assertEqual(self.reports, ["sent", "failed"])
        self.assertEqual(self.attempts, {"bob": 1, "flaky": 2, "eve": 1, "invalid": 1})  # Ada's mail is still delayed
        self.assertEqual(set(self.tenants.values()), {"acme"})

    def check_base_class(self, enqueue):
        for count, want in (("3", ["active", "complete"]), ("three", ["active", "failed"])):
            statuses = self.statuses[enqueue(count).id]
            eventually("the last status", lambda statuses=statuses: len(statuses) == 2)
            self.assertEqual(statuses, want)

    def test_celery(self):
        names = self.load(
            "Celery", lambda: celery.current_task.request.tenant, chord=celery.chord, before_task_publish=before_task_publish,
            report=self.app.task(name="report")(self.report()),
        )  # fmt: skip
        self.addCleanup(before_task_publish.disconnect, names["add_tenant"])
        self.start_celery()
        self.check(names)
        self.check_base_class(names["import_rows"].delay)
        self.assertEqual(names["send_mail"].name, "shop.tasks.send_mail")

    def test_rowlock(self):
        tenant = contextvars.ContextVar("tenant", default="none")
        tenant.set("acme")
        names = self.load("Rowlock", tenant.get, current_tenant=tenant, report=rowlock.task(self.report()))
        self.start(names["send_mail"], names["report"], names["import_rows"])
        self.check(names)
        self.check_base_class(names["import_rows"].enqueue)
        self.assertEqual(names["send_mail"].kind, "shop.tasks.send_mail")

    def test_a_schedule_needs_a_new_name(self):
        [(old, new)] = re.findall(r'such as `"([^"]+)"` to `([^`]+)`', (SDK / "docs/celery.md").read_text())
        call = rowlock.NewTask("digest", None, {"queue": "digests"})
        self.assertRaisesRegex(rowlock.InvalidError, "valid schedule name", self.client.schedules.put, old, "@daily", call)
        self.assertEqual(self.client.schedules.put(new, "@daily", call).name, new)

    def test_an_explicit_retry_records_its_cause(self):
        [statement] = re.findall(r"`(raise RetryAfter[^`]* from e)`", (Path(__file__).parents[1] / "docs/celery.md").read_text())

        @rowlock.task(retry_on=(), max_attempts=2, backoff=[0.01])
        def post(retry: bool) -> None:
            if retry:
                exec(statement.replace("60", "0"), {"RetryAfter": rowlock.RetryAfter, "e": ConnectionError("refused")})
            raise KeyError

        self.start(post)
        for retry, want in ((True, ("ConnectionError", 2)), (False, ("KeyError", 1))):
            with self.assertRaises(rowlock.TaskFailedError) as caught:
                post.enqueue(retry).result(60)
            self.assertEqual((caught.exception.error_type, len(caught.exception.task.errors)), want)

    def test_a_cut_over_runs_messages_that_are_already_queued(self):
        waiting = self.app.send_task("shop.tasks.send_mail", ["queued"], queue="mail")
        names = self.load("Rowlock", lambda: None)
        [code] = [code for code in self.blocks if not code.startswith(("# Celery\n", "# Rowlock\n"))]
        execute(code, names)
        self.start_celery()
        waiting.get(60, interval=0.01)
        self.assertEqual(self.attempts, {"queued": 1})


class OtherLibraries(Guide):
    def test_rq_and_huey(self):
        execute(blocks("docs/celery.md")[-1], names := self.module("app"))
        self.start(names["count_words"])
        self.assertEqual(names["count_twice"]("two words"), 2)
        self.assertEqual([(t.state, t.max_attempts) for t in self.client.list(kind="count_words")], [("scheduled", 3)])

    def test_flask_middleware_in_the_test_double(self):
        import flask

        app = flask.Flask("shop")
        middleware = [lambda task: app.app_context()]

        @rowlock.task
        def app_name() -> str:
            return flask.current_app.name

        with rowlock.testing.memory(middleware=middleware):
            self.assertEqual(app_name.enqueue().result(), "shop")
        with rowlock.testing.memory() as tasks:
            tasks.middleware = middleware
            self.assertEqual(app_name.enqueue().result(), "shop")
        self.assertEqual(rowlock.testing.run(app_name.new(), middleware=middleware).result, b'"shop"')

    def test_flask(self):
        import sqlite3

        import flask

        def get_db():
            if "db" not in flask.g:
                flask.g.db = sqlite3.connect(Path(self.server.dir, "shop.sqlite"))
                flask.g.db.execute("CREATE TABLE IF NOT EXISTS users (id INTEGER PRIMARY KEY, email TEXT)")
            return flask.g.db

        sent, closed = [], []
        names = self.module("app", flask=flask, get_db=get_db, deliver=lambda to, sender: sent.append((to, sender)))
        [code] = [code for code in blocks("docs/workers.md") if "flask" in code]
        execute(code, names)
        self.addCleanup(hooks.remove, _hooks.around.all[-1])
        self.addCleanup(rowlock.use_client, self.client)
        app = names["app"]
        app.config["SENDER"] = "shop"
        app.teardown_appcontext(lambda _: closed.append(flask.g.db.close()))
        self.start(names["welcome"])
        for client in (self.client, rowlock.Client(eager=True), rowlock.testing.Memory().client):
            rowlock.use_client(client)
            client.result(app.test_client().post("/users", data={"email": "ada"}).json["task"], 60)
        self.assertEqual((sent, len(closed)), ([("ada", "shop")] * 3, 6))
