"""Traces with the real OpenTelemetry and Sentry SDKs, whose output stays on this machine."""

import contextvars
import gzip
import logging
import random
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import sentry_sdk
from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from sentry_sdk.envelope import Envelope
from sentry_sdk.transport import Transport

import rowlock
from rowlock import _trace, current_task, steps, task
from rowlock.keyring import Keyring
from rowlock.sentry import RowlockIntegration
from tests.application import Case, throw
from tests.conformance import eventually
from tests.server import BINARY

spans = InMemorySpanExporter()

APP = """
import rowlock, sentry_sdk
from rowlock.sentry import RowlockIntegration

sentry_sdk.init(
    "http://key@127.0.0.1:{port}/1", integrations=[RowlockIntegration()], traces_sample_rate=1.0, auto_enabling_integrations=False,
    shutdown_timeout=60, _experiments={{"transport_compression_algo": "gzip"}},
)

@rowlock.task
def work(): ...
"""


class OpenTelemetry(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        provider = TracerProvider()
        provider.add_span_processor(SimpleSpanProcessor(spans))
        trace.set_tracer_provider(provider)

    def test_baggage_reaches_handlers_and_their_tasks(self):
        _trace._warn_of_omission.cache_clear()

        @self.task
        async def inner() -> dict:
            return dict(baggage.get_all())

        @self.task
        def outer() -> list:
            return [dict(baggage.get_all()), inner.enqueue().result(60), steps.spawn("child", inner).result()]

        want = {"tenant": "a,b=ü", "long": "x" * 600}
        for name, value in (want | {"huge": "y" * 2000}).items():
            self.addCleanup(context.detach, context.attach(baggage.set_baggage(name, value)))
        self.start(outer, inner)
        with self.assertLogs("rowlock", logging.WARNING):
            self.assertEqual(outer.enqueue().result(60), [want] * 3)
        self.assertEqual(inner.options(labels={str(n): "" for n in range(32)}).enqueue().result(60), {})
        self.assertEqual(contextvars.Context().run(inner.enqueue).result(60), {})

    def keyring(self):
        with tempfile.TemporaryDirectory() as directory:
            subprocess.run([BINARY, "key", "create", f"{directory}/keys"], check=True, capture_output=True)
            return Keyring(f"{directory}/keys")

    def test_baggage_is_encrypted_like_payloads(self):
        @self.task
        def inner() -> list:
            return [baggage.get_baggage("user"), *current_task().labels]

        @self.task
        def outer() -> list:
            return [inner(), steps.spawn("child", inner).result()]

        self.addCleanup(context.detach, context.attach(baggage.set_baggage("user", "ada")))
        client = rowlock.Client(self.server.address, codec=self.keyring())
        self.addCleanup(client.close)
        self.start(outer, inner, client=client)
        encrypted = ["ada", "rowlock.encoded-baggage"]
        for producer, want in ((client, encrypted), (self.client, ["ada", "baggage"])):
            self.assertEqual(client.result(producer.enqueue(outer.new()).id), [want, encrypted])

    def test_encrypted_baggage_round_trips_within_the_limits(self):
        codec, rng = self.keyring(), random.Random(1)
        for _ in range(200):
            own, name = {str(n): "" for n in range(rng.randint(24, 32))}, rng.choice(_trace.BAGGAGES)
            items = [f"secret-{n}={'v' * rng.randint(0, 246)}" for n in range(4)]
            running = rowlock.RunningTask(labels=_trace.with_headers(own, {name: ",".join(items)}, codec))
            self.assertTrue(
                len(running.labels) <= 32 and all(len(v) <= 256 and "secret-" not in v for v in running.labels.values())
            )
            _trace.decode_baggage(running, codec)
            read = _trace.baggage_of(running, name)
            self.assertEqual(read, ",".join(item for item in items if len(own) <= 26 or item in read))

    def test_headers_fit_in_labels(self):
        for count in range(33):
            for size in (1, 255, 256, 257, 1024, 1025):
                own, value = {str(n): "" for n in range(count)}, "v" * size
                stored = _trace.with_headers(own, {"h": value})
                self.assertTrue(own.items() <= stored.items() and len(stored) <= 32 and all(len(v) <= 256 for v in stored.values()))
                self.assertEqual(_trace.header(stored, "h"), value if size <= min(4, 32 - count) * 256 else "")

    def test_only_failures_are_error_spans(self):
        def snooze():
            raise rowlock.Snooze(600)

        for handler, want in [
            (snooze, ["UNSET"]),
            (lambda: steps.run("poll", snooze), ["UNSET", "UNSET"]),
            (lambda: steps.run("fail", throw, "other", max_attempts=1), ["ERROR", "ERROR"]),
        ]:
            spans.clear()
            rowlock.testing.run(task(kind=uuid.uuid4().hex)(handler).new())
            got = [(s.status.status_code.name, len(s.events)) for s in spans.get_finished_spans()]
            self.assertEqual(got, [(status, int(status == "ERROR")) for status in want])

    def test_baggage_arrives_in_a_program_without_spans(self):
        program = f"""
import rowlock
from opentelemetry import baggage
@rowlock.task
def show(): print(baggage.get_baggage("tenant"))
show.options(queue="{self.queue}", labels={{"baggage": "tenant=7"}}).enqueue()
rowlock.Worker([show], queues=["{self.queue}"], max_tasks=1).run()
"""
        environment = {"ROWLOCK_URL": self.server.address, "PYTHONPATH": str(Path(rowlock.__file__).parents[1])}
        self.assertEqual(subprocess.check_output([sys.executable, "-c", program], env=environment, timeout=120), b"7\n")


class Sentry(Case):
    def setUp(self):
        super().setUp()
        self.items = items = []

        class Recorder(Transport):
            def capture_envelope(self, envelope):
                items.extend((item.type, item.payload.json, envelope.headers.get("trace")) for item in envelope.items)

        sentry_sdk.init(
            "http://key@127.0.0.1:1/1", transport=Recorder, integrations=[RowlockIntegration()], traces_sample_rate=1.0,
            auto_enabling_integrations=False, release="r" * 200,
        )  # fmt: skip
        self.addCleanup(sentry_sdk.get_global_scope().set_client, None)

    def events(self, kind, name):
        return [event for k, event, _ in self.items if k == kind and event.get("transaction") == name]

    def test_attempts_are_transactions_of_the_producers_trace(self):
        def work():
            sentry_sdk.set_tag("kind", current_task().kind)
            with sentry_sdk.start_span(op="work"):
                raise KeyError("key")

        @self.task
        async def asynchronous():
            work()

        tasks = [self.task(work), asynchronous]
        with sentry_sdk.start_transaction(name="checkout") as producer:
            receipts = [t.enqueue() for t in tasks]
        self.start(*tasks)
        for t, receipt in zip(tasks, receipts, strict=True):
            receipt.wait(60)
            transactions, [first, error] = self.events("transaction", t.kind), self.events("event", t.kind)
            for attempt, event in enumerate(transactions):
                span = event["contexts"]["trace"]
                self.assertEqual((span["trace_id"], span["parent_span_id"]), (producer.trace_id, producer.span_id))
                self.assertEqual((span["op"], span["status"], event["spans"][0]["op"]), ("queue.process", "internal_error", "work"))
                self.assertEqual(span["data"]["messaging.message.retry.count"], attempt)
            self.assertEqual(len(transactions), 2)
            self.assertEqual(first["contexts"]["trace"]["span_id"], transactions[0]["contexts"]["trace"]["span_id"])
            self.assertEqual(error["contexts"]["trace"]["span_id"], transactions[1]["contexts"]["trace"]["span_id"])
            self.assertEqual((error["tags"]["kind"], error["contexts"]["rowlock"]["id"]), (t.kind, receipt.id))
        self.assertEqual([kind for kind, _, _ in self.items].count("event"), 4)
        self.assertEqual({sampling["transaction"] for _, _, sampling in self.items}, {"checkout"})

    def reported(self, *errors, in_step=False, **options):
        """Run a task whose attempts raise these errors, and return its events."""
        names = iter(errors)

        @self.task(kind=uuid.uuid4().hex, max_attempts=len(errors), **options)
        def fail():
            return steps.run("step", lambda: throw(next(names))) if in_step else throw(next(names))

        self.start(fail)
        fail.enqueue().wait(60)
        return [f"{e['tags']['rowlock.failure']} {e['exception']['values'][-1]['type']}" for e in self.events("event", fail.kind)]

    def test_the_first_unexpected_failure_is_reported(self):
        for errors in (["other"] * 3, ["after", "other", "other", "other"]):
            self.assertEqual(self.reported(*errors), ["first KeyError", "final KeyError"])
            self.assertEqual(self.reported(*errors, in_step=True), ["first KeyError", "final FinalFailure"])
        self.assertEqual(self.reported("other"), ["final KeyError"])
        self.assertEqual(self.reported("other", "other", retry_on=KeyError), ["final KeyError"])

    def test_first_failures_can_be_turned_off(self):
        sentry_sdk.get_client().integrations["rowlock"] = RowlockIntegration(report_first_failure=False)
        self.assertEqual(self.reported("other", "other"), ["final KeyError"])
        self.assertEqual(self.reported("other", "other", in_step=True), ["final FinalFailure"])

    def test_a_stuck_handler_is_one_event_of_its_task(self):
        @self.task(timeout=1, max_attempts=1)
        def spin():
            for _ in range(6000):
                time.sleep(0.01)

        with sentry_sdk.start_transaction(name="checkout") as producer:
            receipt = spin.enqueue()
        self.start(spin, stop_timeout=0.01)
        eventually("the attempt has ended", lambda: self.events("transaction", "spin"))
        [event] = [event for kind, event, _ in self.items if kind == "event"]
        self.assertEqual(
            (event["transaction"], event["contexts"]["trace"]["trace_id"], event["tags"]["rowlock.task_id"]),
            ("spin", producer.trace_id, receipt.id),
        )
        self.assertIn("did not stop", event["exception"]["values"][0]["value"])

    def test_a_snooze_is_no_error_and_sampling_is_inherited(self):
        @self.task
        def poll():
            raise rowlock.Snooze(600)

        with sentry_sdk.start_transaction(name="unsampled", sampled=False):
            receipts = [poll.enqueue()]
        receipts.append(contextvars.Context().run(poll.enqueue))
        self.start(poll)
        eventually("both are snoozed", lambda: all(self.client.get(r.id).state == "scheduled" for r in receipts))
        [(_, event, _)] = self.items
        self.assertEqual((event["contexts"]["trace"]["status"], event["contexts"]["rowlock"]["id"]), ("ok", receipts[1].id))

    def test_a_recycled_process_sends_its_transactions(self):
        received = []

        class Ingest(BaseHTTPRequestHandler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers["Content-Length"]))
                received.extend(item.payload.json for item in Envelope.deserialize(gzip.decompress(body)).items)
                self.send_response(200)
                self.end_headers()

            def log_message(self, *_):
                pass

        with HTTPServer(("127.0.0.1", 0), Ingest) as ingest, tempfile.TemporaryDirectory() as directory:
            threading.Thread(target=ingest.serve_forever, args=[0.01]).start()
            self.addCleanup(ingest.shutdown)
            Path(directory, "app.py").write_text(APP.format(port=ingest.server_port))
            ids = [self.client.enqueue("work", queue=self.queue).id for _ in range(2)]
            command = ["-m", "rowlock", "worker", "app", "--queues", self.queue, "--until-empty", "--max-tasks-per-child", "1"]
            environment = {"ROWLOCK_URL": self.server.address, "PYTHONPATH": str(Path(rowlock.__file__).parents[1])}
            subprocess.run([sys.executable, *command], cwd=directory, env=environment, check=True, timeout=120)
            ingest.shutdown()  # before its socket is closed
        self.assertEqual(sorted(e["contexts"]["rowlock"]["id"] for e in received if e.get("type") == "transaction"), ids)
